import type { PostgresNames } from '../postgres-names.js';

/** The trigger function that deletes the holders and waiters of a deleted lock row. */
export function orphan({ holder, waiter, orphan: name }: PostgresNames): string {
  return `
CREATE OR REPLACE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF TG_OP = 'TRUNCATE' THEN
    DELETE FROM ${holder};
    DELETE FROM ${waiter};
  ELSE
    DELETE FROM ${holder} AS t WHERE t.key = OLD.key;
    DELETE FROM ${waiter} AS t WHERE t.key = OLD.key;
  END IF;
  RETURN NULL;
END $$;
`;
}
