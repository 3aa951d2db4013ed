/** Parsers for query parameters. */
import { StatusError } from "./status-error.ts";

export function flagIn(query: URLSearchParams, name: string): boolean {
  return !/^(false|0)$/i.test(query.get(name) ?? "false");
}

export function countIn(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name);
  if (text === null) return undefined;
  if (!/^\d{1,15}$/.test(text))
    throw new StatusError("BadRequest", `${name} must be a whole number, 0 or more`);
  return Number(text);
}
