/** Parsers for the entries of `aliases` and `allow`. */
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Caller } from "../../model/network/reach.ts";
import { namePattern } from "./fields.ts";

/** Parses `NAMESPACE/NAME`, or `NAMESPACE/*` for a whole namespace. */
export function parseCaller(text: string): Outcome<Caller, string> {
  const [namespace = "", name, ...more] = text.split("/");
  const isRight = name !== undefined && more.length === 0 && namePattern.test(namespace);
  if (isRight && (name === "*" || namePattern.test(name))) return ok(text);
  return refused("is not of the form NAMESPACE/NAME or NAMESPACE/*, such as shop/web");
}

/** More permissive than a host name label, because applications also look up names such as `my_db`. */
const labelPattern = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/;
const aliasLengthMax = 253;

/** Parses an alias and converts it to lower case, because DNS is case-insensitive. */
export function parseAlias(text: string): Outcome<string, string> {
  const name = text.toLowerCase();
  if (name.length > aliasLengthMax) return refused(`is longer than ${aliasLengthMax} characters`);
  const labels = name.split(".");
  if (!labels.every((label) => labelPattern.test(label)))
    return refused("is not a valid DNS name: use letters, digits, _, - and dots between labels");
  return /^[\d.]+$/.test(name) ? refused("is a number or an IP address, not a name") : ok(name);
}
