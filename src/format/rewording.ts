/** Rewords stored text for display, by tables of patterns. */

/**
 * Maps stored text to displayed text. The first pattern that matches the whole text applies. Patterns have placeholders:
 * - `{*name}` matches any text and copies it unchanged. Use it for text from users and programs.
 * - `{name}` with the name of a table in `nested` matches any text and rewords it with that table.
 * - Any other `{name}` matches one word.
 *
 * A placeholder ends at the first occurrence of the text after it. Matching never backtracks, so it takes linear time.
 */
export type Table = Readonly<Record<string, string>>;

type Tables = Readonly<Record<string, Table>>;

/** Stored texts quote each other only a few levels deep. The limit keeps the time linear for any text. */
const depthMax = 8;

const placeholder = /\{(\*?\w+)\}/g;

/**
 * Returns a function that rewords text with a table, and returns text that no pattern matches unchanged. A table in
 * `lists` applies to each item of a list that is separated by semicolons.
 */
export function createRewording(
  nested: Tables,
  lists: readonly Table[] = [],
): (text: string, table: Table) => string {
  function reword(text: string, table: Table, depth: number): string {
    if (depth === 0) return text;
    const items = lists.includes(table) ? text.split("; ") : [text];
    return items.map((item) => rewordItem(item, table, depth)).join("; ");
  }

  function rewordItem(text: string, table: Table, depth: number): string {
    for (const [pattern, shown] of Object.entries(table)) {
      const values = match(pattern, text, nested);
      if (values === undefined) continue;
      return shown.replace(placeholder, (_whole, name: string) => {
        const value = values.get(name) ?? "";
        const inner = lookUp<Table>(nested, name);
        return inner === undefined ? value : reword(value, inner, depth - 1);
      });
    }
    return text;
  }

  return (text, table) => reword(text, table, depthMax);
}

/**
 * Returns the object's own property, ignoring inherited ones, so that a key such as `constructor` finds
 * nothing.
 */
export function lookUp<Value>(
  record: Readonly<Partial<Record<string, Value>>>,
  key: string,
): Value | undefined {
  return Object.hasOwn(record, key) ? record[key] : undefined;
}

/** Returns the placeholders' values by name, or undefined if the pattern does not match the whole text. */
function match(pattern: string, text: string, nested: Tables): ReadonlyMap<string, string> | undefined {
  const brace = pattern.indexOf("{");
  if (brace < 0) return pattern === text ? new Map() : undefined;
  if (!text.startsWith(pattern.slice(0, brace))) return undefined;
  // Placeholder names alternate with the literal text after them.
  const [, ...parts] = pattern.split(placeholder);
  const values = new Map<string, string>();
  let start = brace;
  for (let at = 0; at < parts.length; at += 2) {
    const [name = "", literal = ""] = parts.slice(at, at + 2);
    const end = at + 2 === parts.length ? text.length - literal.length : text.indexOf(literal, start);
    if (end <= start || !text.startsWith(literal, end)) return undefined;
    const value = text.slice(start, end);
    const isWord = !name.startsWith("*") && !Object.hasOwn(nested, name);
    if (isWord && value.includes(" ")) return undefined;
    values.set(name, value);
    start = end + literal.length;
  }
  return values;
}
