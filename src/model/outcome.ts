/** A result type. Expected failures are returned as values, never thrown. */
export type Outcome<T, E> =
  { readonly ok: true; readonly value: T } | { readonly ok: false; readonly error: E };

export function ok<T>(value: T): { readonly ok: true; readonly value: T } {
  return { ok: true, value };
}

export function refused<E>(error: E): {
  readonly ok: false;
  readonly error: E;
} {
  return { ok: false, error };
}
