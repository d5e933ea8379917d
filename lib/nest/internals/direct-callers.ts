/**
 * Recognizes the methods that Nest's packages call without guards and interceptors, by their private metadata keys.
 * Other libraries may apply enhancers to any method, so a method that is not listed here proves nothing.
 */
import { isGateway } from './enhancer-metadata.js';

const METHOD_KEYS = [
  ['SCHEDULER_TYPE', "Nest's scheduler"],
  ['EVENT_LISTENER_METADATA', '@OnEvent'],
  ['bullmq:worker_events_metadata', '@OnWorkerEvent'],
  ['bullmq:queue_events_metadata', '@OnQueueEvent'],
] as const;

/** Class decorators, with the method that each of them makes a handler. */
const CLASS_KEYS = [
  ['bullmq:processor_metadata', '@Processor', 'process'],
  ['__commandHandler__', '@CommandHandler', 'execute'],
  ['__queryHandler__', '@QueryHandler', 'execute'],
  ['__eventsHandler__', '@EventsHandler', 'handle'],
] as const;

const HOOKS = [
  'onModuleInit',
  'onApplicationBootstrap',
  'onModuleDestroy',
  'beforeApplicationShutdown',
  'onApplicationShutdown',
];
const GATEWAY_HOOKS = ['afterInit', 'handleConnection', 'handleDisconnect'];

/** Names the caller of a method for messages; undefined if it is none of these. */
export function directCallerOf(type: object, name: string, method: object): string | undefined {
  const found =
    METHOD_KEYS.find(([key]) => Reflect.hasMetadata(key, method)) ??
    CLASS_KEYS.find(([key, , handler]) => handler === name && Reflect.hasMetadata(key, type));
  return found?.[1];
}

/** Names the caller of a method if it never subscribes to the result. The command and query buses pass theirs on. */
export function nonSubscribingCallerOf(type: object, name: string, method: object): string | undefined {
  if (isLifecycleHook(type, name)) return 'Nest';
  const caller = directCallerOf(type, name, method);
  return caller === '@CommandHandler' || caller === '@QueryHandler' ? undefined : caller;
}

export function isLifecycleHook(type: object, name: string): boolean {
  return HOOKS.includes(name) || (isGateway(type) && GATEWAY_HOOKS.includes(name));
}
