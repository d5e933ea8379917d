import { execFile } from 'node:child_process';
import { chmod, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

/** A self-signed certificate for localhost. */
export class Certificate {
  private constructor(private readonly folder: string) {}

  /** @param names subject alternative names, such as `DNS:localhost` */
  static async issue(names = 'DNS:localhost,IP:127.0.0.1'): Promise<Certificate> {
    const certificate = new Certificate(await mkdtemp(join(tmpdir(), 'interlock-tls-')));
    const { folder, file, keyFile } = certificate;
    const subject = ['-subj', '/CN=localhost', '-addext', `subjectAltName=${names}`];
    const files = ['-keyout', keyFile, '-out', file];
    const kind = ['-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '2'];
    await promisify(execFile)('openssl', ['req', ...kind, ...subject, ...files]);
    // Servers run as other users.
    await chmod(folder, 0o755);
    await chmod(keyFile, 0o644);
    return certificate;
  }

  /** Reissues the certificate for the current second only, because newer versions of OpenSSL refuse a negative term. */
  async expire(): Promise<void> {
    const { file, keyFile } = this;
    const signing = ['-in', file, '-signkey', keyFile, '-days', '0', '-out', file];
    await promisify(execFile)('openssl', ['x509', ...signing]);
    await sleep(1_000);
  }

  get file(): string {
    return join(this.folder, 'cert.pem');
  }

  get keyFile(): string {
    return join(this.folder, 'key.pem');
  }

  read(): Promise<Buffer> {
    return readFile(this.file);
  }

  remove(): Promise<void> {
    return rm(this.folder, { recursive: true });
  }
}
