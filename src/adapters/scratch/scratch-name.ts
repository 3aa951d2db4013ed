/** Returns `name`, or throws unless it is a single path component. */
export function checkedName(name: string): string {
  if (/^[a-z0-9][\w.-]*$/i.test(name)) return name;
  throw new Error(`${JSON.stringify(name)} is not a valid name for a scratch directory`);
}
