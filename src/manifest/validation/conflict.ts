/** The result of a check that spans several fields. */

export interface Conflict {
  readonly path: readonly (string | number)[];
  readonly message: string;
}
