/**
 * An open enum: a value from a known list, as another node reported it. A newer release may send a value that
 * this release does not know. Such a value is displayed unchanged, and matches none of the known values.
 */
export type OpenEnum<Word extends string> = Word | (string & Record<never, never>);
