/** Converts a registry's error responses to errors, quoting the registry's own message if there is one. */
import * as v from "valibot";
import { formatMissingImage, formatDeniedImage } from "../../../model/images/missing-image.ts";
import { ImageError } from "../../../ports/image-store.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { type Exchange, TransientFailure } from "./registry-http.ts";

/**
 * See "Error Codes" in the distribution spec. Some servers send only `details`, a field that the distribution
 * project's own client also reads.
 */
const errorBodySchema = v.object({
  errors: v.optional(v.array(v.object({ message: v.nullish(v.string()), code: v.nullish(v.string()) })), []),
  details: v.optional(v.string()),
});
const errorBodyBytesMax = 64 * 1024;
const errorTextLengthMax = 300;

/** Does nothing for a 2xx status. Otherwise throws TransientFailure, or an ImageError about `reference`. */
export async function requireSuccess(exchange: Exchange, reference: string): Promise<void> {
  const { ok, status } = exchange.response;
  if (ok) return;
  await throwIfTransient(exchange);
  const errorText = await errorTextOf(exchange);
  if (status === 404)
    throw new ImageError(`${formatMissingImage(reference)}${quotedSuffix(errorText)}`, {
      code: "not-found",
      reference,
    });
  if (status === 401 || status === 403)
    throw new ImageError(`the registry ${formatDeniedImage(reference)}${quotedSuffix(errorText)}`, {
      code: "unauthorized",
      reference,
    });
  throw new ImageError(
    `the request for ${reference} failed: the registry returned HTTP ${status}${quotedSuffix(errorText)}`,
    {
      code: "failed",
      detail: `unexpected status ${status}`,
    },
  );
}

/** Throws TransientFailure if the status is retryable: 408, 429 or 5xx. */
export async function throwIfTransient(exchange: Exchange): Promise<void> {
  const { status, headers } = exchange.response;
  if (status !== 429 && status !== 408 && status < 500) return;
  const what = status === 429 ? "too many requests (429)" : `it returned HTTP ${status}`;
  const waitMs = retryAfterMs(headers);
  const when = waitMs === 0 ? "" : `, retry after ${Math.ceil(waitMs / 1000)} s`;
  throw new TransientFailure(`${what}${when}${quotedSuffix(await errorTextOf(exchange))}`, {
    retryAfterMs: waitMs,
    isRateLimit: status === 429,
  });
}

/** Returns the response's error text, sanitized for use in a message, or an empty string. */
export async function errorTextOf(exchange: Exchange): Promise<string> {
  const text = await readBodyPrefix(exchange);
  const isPlain = exchange.response.headers.get("content-type")?.startsWith("text/plain") === true;
  return (parseErrorBody(text) ?? (isPlain ? text : ""))
    .replace(/[\p{C}\p{Z}]+/gu, " ")
    .trim()
    .slice(0, errorTextLengthMax);
}

function parseErrorBody(text: string): string | undefined {
  const errorBody = parseJson(errorBodySchema, text);
  if (errorBody === undefined) return undefined;
  const { errors, details } = errorBody;
  return [...errors.map(({ message, code }) => message || code), details].filter(Boolean).join("; ");
}

/** Formats a server's error text as a quoted suffix for a message. */
export function quotedSuffix(errorText: string): string {
  return errorText === "" ? "" : `: "${errorText}"`;
}

async function readBodyPrefix(exchange: Exchange): Promise<string> {
  const pieces: Uint8Array[] = [];
  let length = 0;
  try {
    for await (const piece of exchange.body()) {
      pieces.push(piece);
      length += piece.length;
      if (length > errorBodyBytesMax) break;
    }
  } catch {
    // The status code is enough if the body cannot be read.
  }
  return Buffer.concat(pieces).toString();
}

/**
 * Parses Retry-After, in seconds or as a date (RFC 9110 10.2.3). A date is relative to the server's clock.
 */
function retryAfterMs(headers: Headers): number {
  const text = headers.get("retry-after") ?? "";
  const dateMs = Date.parse(headers.get("date") ?? "") || Date.now();
  const ms = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - dateMs;
  return Number.isNaN(ms) ? 0 : Math.max(0, ms);
}
