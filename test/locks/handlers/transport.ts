/** The interface through which the comparison serves handlers and calls them. */
import type { ModuleMetadata, Type } from '@nestjs/common';
import type { TestingModule } from '@nestjs/testing';

/** An ability that some handlers need. `empty`: Nest ends a call whose Observable has no value, or only undefined. */
export type Feature =
  | 'results'
  | 'empty'
  | 'http'
  | 'streamed results'
  | 'express'
  | 'values'
  | 'request stream'
  | 'raw call';

export interface Call {
  /** Resolves with all that the client has observed. Never rejects. */
  readonly outcome: Promise<unknown>;
  /** Resolves when the first part of a reply arrives. */
  readonly begun?: Promise<unknown>;
  leave?(): void;
}

export interface Server {
  call(route: string): Call;
  close(): Promise<unknown>;
}

export interface Transport {
  readonly name: string;
  readonly features: readonly Feature[];
  /** Whether its handlers are declared as response streams, which end with their client. */
  readonly isStreaming?: boolean;
  /** Selects the client's input as the first parameter. */
  readonly input?: ParameterDecorator;
  route(name: string): MethodDecorator;
  declare(host: Type, routes: readonly string[]): ModuleMetadata;
  start(module: TestingModule, routes: readonly string[]): Promise<Server>;
  /** Whether the server has noticed the departure, given a handler's arguments. Absent if it never does. */
  hasLeft?(args: never): boolean;
}

export const INPUT = { text: 'input' };
