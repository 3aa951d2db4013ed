/** Converts Compose sizes, durations and command lines to manifest notation. */
import { exactBytes } from "../../format/bytes.ts";
import { formatDuration } from "../../format/duration.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";

const units = ["", "k", "m", "g", "t", "p"];

/** Converts a size. All units are powers of 1024, so `64m` is 64 MiB. */
export function toManifestSize(text: string): Outcome<string, string> {
  const [, count, unit = ""] = /^(\d{1,15}(?:\.\d{1,9})?) ?([kmgtp]?)i?b?$/i.exec(text.trim()) ?? [];
  if (count === undefined) return refused("is not a size such as 64m, 1.5gb or 1024");
  const bytes = Math.round(Number(count) * 1024 ** units.indexOf(unit.toLowerCase()));
  return Number.isSafeInteger(bytes) ? ok(exactBytes(bytes)) : refused("is too large");
}

const durationUnits: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Parses a duration such as `1m30s`. Only 0 may omit the unit. */
export function durationMsOf(text: string): Outcome<number, string> {
  if (text === "0") return ok(0);
  if (!/^(?:\d{1,15}(?:\.\d{1,9})?(?:ns|us|µs|ms|s|m|h|d))+$/.test(text))
    return refused(`is not a duration such as 30s or 1m30s${/^\d+$/.test(text) ? `; write ${text}s` : ""}`);
  let durationMs = 0;
  for (const [, count, unit = ""] of text.matchAll(/([\d.]+)([a-zµ]+)/g))
    durationMs += Number(count) * (durationUnits[unit] ?? 0);
  return ok(Math.round(durationMs));
}

export function toManifestDuration(text: string): Outcome<string, string> {
  const duration = durationMsOf(text);
  return duration.ok ? ok(formatDuration(duration.value)) : duration;
}

/**
 * Splits a command line into arguments as a shell would. Shell operators are rejected, because no shell runs;
 * Docker silently truncates the command there.
 */
export function splitArguments(text: string): Outcome<readonly string[], string> {
  const parts: string[] = [];
  let word: string | undefined;
  let quote = "";
  for (let at = 0; at < text.length; at += 1) {
    const char = text[at] ?? "";
    if (quote !== "'" && char === "\\") {
      at += 1;
      if (at === text.length) return refused("ends with an unescaped backslash");
      word = `${word ?? ""}${text[at] ?? ""}`;
    } else if (char === quote) quote = "";
    else if (quote !== "") word = `${word ?? ""}${char}`;
    else if (char === '"' || char === "'") {
      quote = char;
      word ??= "";
    } else if (/\s/.test(char)) {
      if (word !== undefined) parts.push(word);
      word = undefined;
    } else if (/[;&|<>()`]/.test(char))
      return refused(`contains ${char}, which needs a shell: write [sh, -c, "..."], or put it in quotes`);
    else word = `${word ?? ""}${char}`;
  }
  if (quote !== "") return refused(`has an unclosed ${quote} quote`);
  if (word !== undefined) parts.push(word);
  return ok(parts);
}
