import { Module, type DynamicModule, type Provider } from '@nestjs/common';
import { LockModule } from 'nestjs-interlock';
import { LatchModule } from 'nestjs-interlock/latches';
import { QueueModule } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { SignalModule } from 'nestjs-interlock/signals';

export interface AlbumOptions {
  readonly name: string;
  readonly prefix: string;
  readonly url: string;
}

/** One process of the pipeline. All share one Redis server; `providers` determines the role. */
@Module({})
export class AlbumModule {
  static of({ name, prefix, url }: AlbumOptions, providers: Provider[] = []): DynamicModule {
    return {
      module: AlbumModule,
      imports: [
        LockModule.forRoot({
          backend: redis(url),
          prefix,
          identity: name,
          shutdownTimeout: '1s',
        }),
        // Short, to make redelivery quick in the demo. The default is 30 s.
        QueueModule.forRoot({ visibility: '1s' }),
        LatchModule.forRoot(),
        SignalModule.forRoot(),
      ],
      providers,
    };
  }
}
