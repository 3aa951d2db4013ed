/** Variables of the environment as `docker run` takes them, from flags and from lines of files. */
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { envNamePattern } from "../../manifest/fields.ts";

export type Variable = readonly [name: string, value: string];

/**
 * `NAME=value`; the value may be empty and may hold more equals signs.
 * A name alone stands for the caller's own value, and for nothing where the caller has none.
 */
export function parseVariable(text: string): Outcome<readonly Variable[], string> {
  const at = text.indexOf("=");
  const name = at < 0 ? text : text.slice(0, at);
  if (!envNamePattern.test(name))
    return refused(
      at < 0
        ? "is neither NAME=value nor the name of a variable"
        : `sets ${JSON.stringify(name.slice(0, 64))}, which is no name of a variable`,
    );
  const value = at < 0 ? process.env[name] : text.slice(at + 1);
  return ok(value === undefined ? [] : [[name, value]]);
}
