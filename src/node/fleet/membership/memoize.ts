/** Returns a function that calls `build` again only when one of the `inputs` has changed. */
export function memoize<T>(inputs: () => readonly unknown[], build: () => T): () => T {
  let last: { readonly inputs: readonly unknown[]; readonly value: T } | undefined;
  return () => {
    const now = inputs();
    if (last === undefined || last.inputs.some((input, index) => input !== now[index]))
      last = { inputs: now, value: build() };
    return last.value;
  };
}
