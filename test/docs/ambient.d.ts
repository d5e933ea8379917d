/** Modules that snippets import but that are not installed. */
declare module '@nestjs/config' {
  export class ConfigModule {}
  export class ConfigService {
    getOrThrow<T>(name: string): T;
  }
}
