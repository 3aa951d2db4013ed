/**
 * Returns whether `lock` is the first argument after the global options. Every global option except `--json`
 * and `--lost-are-off` takes a value.
 */
export function isLockCommand([word = "", ...rest]: readonly string[]): boolean {
  if (!word.startsWith("-")) return word === "lock";
  const takesNext = !["--json", "--lost-are-off"].includes(word) && /^(--[^=]+|-.)$/.test(word);
  return isLockCommand(rest.slice(takesNext ? 1 : 0));
}
