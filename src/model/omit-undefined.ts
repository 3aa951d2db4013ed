/** `T` with every property that may be undefined made optional instead, as `exactOptionalPropertyTypes` requires. */
export type WithoutUndefined<T> = {
  [Key in keyof T as undefined extends T[Key] ? never : Key]: T[Key];
} & {
  [Key in keyof T as undefined extends T[Key] ? Key : never]?: Exclude<T[Key], undefined>;
};

/** Returns a shallow copy without the properties whose value is undefined. The other keys keep their order. */
export function omitUndefined<const T extends Readonly<Record<string, unknown>>>(
  fields: T,
): WithoutUndefined<T> {
  // A loop avoids the arrays that `Object.entries` allocates.
  const defined: Record<string, unknown> = {};
  for (const key in fields) if (fields[key] !== undefined) defined[key] = fields[key];
  return defined as WithoutUndefined<T>;
}
