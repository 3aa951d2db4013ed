/** How a manifest says by which names a deployment is found, and who may open connections to it. */
import { ok, refused, type Outcome } from "../model/outcome.ts";
import type { Caller } from "../model/network/reach.ts";
import { namePattern } from "./fields.ts";

/** `NAMESPACE/NAME`, or `NAMESPACE/*` for all of a namespace. */
export function parseCaller(text: string): Outcome<Caller, string> {
  const [namespace = "", name, ...more] = text.split("/");
  const isRight = name !== undefined && more.length === 0 && namePattern.test(namespace);
  if (isRight && (name === "*" || namePattern.test(name))) return ok(text);
  return refused("is not of the form NAMESPACE/NAME or NAMESPACE/*, such as shop/web");
}

/** Wider than names of machines: programs also ask for `my_db`. */
const labelPattern = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/;
const aliasLengthMax = 253;

/** In lower case, for DNS does not tell them apart. */
export function parseAlias(text: string): Outcome<string, string> {
  const name = text.toLowerCase();
  if (name.length > aliasLengthMax) return refused(`is longer than ${aliasLengthMax} characters`);
  const labels = name.split(".");
  if (!labels.every((label) => labelPattern.test(label)))
    return refused(
      "is not a name that programs can ask for: use letters, digits, _, - and dots between labels",
    );
  return /^[\d.]+$/.test(name) ? refused("is a number, or an address, and no name") : ok(name);
}
