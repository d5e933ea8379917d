/** Finds the manual transactions that middleware and guards, which run before the request scope, have begun. */
import { adoptManualTransactions } from '../../core/boundaries/manual-transaction.js';
import { fieldOf, fieldsOf } from '../../common/reflection.js';

/**
 * Makes the transactions that are stored on an HTTP request part of its scope. Call inside that scope.
 *
 * @param args those of the route handler
 */
export function adoptCarriedTransactions([request, response]: readonly unknown[]): void {
  adoptManualTransactions(() => {
    // On `@nestjs/platform-node`, `locals` is a getter.
    const locals: unknown = Reflect.get(Object(response) as object, 'locals');
    // On Fastify, middleware sets its fields on the raw request.
    const values = [request, fieldOf(request, 'raw'), locals].flatMap(fieldsOf);
    // The client of a TypeORM query runner is its manager.
    return new Set([...values, ...values.map((value) => fieldOf(value, 'manager'))]);
  });
}
