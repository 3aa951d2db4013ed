/** Parses environment variables from flags and env files, in the syntax of `docker run`. */
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { envNamePattern } from "../../manifest/values/fields.ts";

export type Variable = readonly [name: string, value: string];

/**
 * Parses `NAME=value`. The value may be empty or contain more equals signs. A name alone takes the value from
 * the caller's environment, and yields no variable if it is unset there.
 */
export function parseVariable(text: string): Outcome<readonly Variable[], string> {
  const at = text.indexOf("=");
  const name = at < 0 ? text : text.slice(0, at);
  if (!envNamePattern.test(name))
    return refused(
      at < 0
        ? "is neither NAME=value nor a variable name"
        : `sets ${JSON.stringify(name.slice(0, 64))}, which is not a valid variable name`,
    );
  const value = at < 0 ? process.env[name] : text.slice(at + 1);
  return ok(value === undefined ? [] : [[name, value]]);
}
