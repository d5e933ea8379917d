import { readFile, writeFile } from 'node:fs/promises';
import { format, type FormatConfig } from 'oxfmt';

const CONFIG_FILE = new URL('../../.oxfmtrc.json', import.meta.url);

/** Writes a generated file so that it passes the repository's format check. Its extension selects the language. */
export async function writeFormatted(file: string, text: string): Promise<void> {
  const config = JSON.parse(await readFile(CONFIG_FILE, 'utf8')) as FormatConfig;
  const { code, errors } = await format(file, text, config);
  if (errors[0]) throw new Error(`Could not format ${file}: ${errors[0].message}`);
  await writeFile(file, code);
}
