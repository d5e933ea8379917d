import { readFile, writeFile } from 'node:fs/promises';
import { format, type FormatConfig } from 'oxfmt';

const CONFIG_FILE = new URL('../../.oxfmtrc.json', import.meta.url);
/** The formatter selects the language by extension, which a file named on the command line may lack. */
const EXTENSIONS = { json: 'json', markdown: 'md' } as const;

/** Writes a generated file so that it passes the repository's format check. */
export async function writeFormatted(
  file: string,
  text: string,
  language: keyof typeof EXTENSIONS,
): Promise<void> {
  const config = JSON.parse(await readFile(CONFIG_FILE, 'utf8')) as FormatConfig;
  const { code, errors } = await format(`generated.${EXTENSIONS[language]}`, text, config);
  if (errors[0]) throw new Error(`Could not format ${file}: ${errors[0].message}`);
  await writeFile(file, code);
}
