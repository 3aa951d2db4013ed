/**
 * Parsers for flag values. An invalid value becomes a usage failure, to which Commander adds the flag's name.
 */
import { InvalidArgumentError } from "commander";
import { accessKinds, type AccessKind } from "../../model/fleet/node-policy.ts";
import { formatDuration } from "../../format/duration.ts";
import type { Outcome } from "../../model/outcome.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";

/** Adapts a parser that returns an `Outcome` to Commander's interface. */
export function flag<T>(parse: (text: string) => Outcome<T, string>): (text: string) => T {
  return (text) => {
    const outcome = parse(text);
    if (outcome.ok) return outcome.value;
    throw new InvalidArgumentError(`It ${outcome.error}.`);
  };
}

/** Like `flag`, for a repeatable flag. */
export function flags<T>(
  parse: (text: string) => Outcome<T, string>,
): (text: string, previous: readonly T[]) => readonly T[] {
  const one = flag(parse);
  return (text, previous) => [...previous, one(text)];
}

export function parseCount(text: string): Outcome<number, string> {
  return /^\d{1,15}$/.test(text)
    ? { ok: true, value: Number(text) }
    : { ok: false, error: /^-\d+$/.test(text) ? "is below 0" : "is not a whole number" };
}

/** Parses `key=value`. Both parts may contain the characters that Kubernetes allows in labels. */
export function parseLabel(text: string): Outcome<readonly [string, string], string> {
  const match =
    /^([A-Za-z0-9](?:[A-Za-z0-9._/-]{0,251}[A-Za-z0-9])?)=([A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?|)$/.exec(
      text,
    );
  if (match !== null) return { ok: true, value: [match[1] ?? "", match[2] ?? ""] };
  const error = text.includes("=")
    ? "is not a valid label: key and value must begin and end with a letter or digit, may contain dots, hyphens and underscores, and have at most 63 characters"
    : "is not of the form key=value";
  return { ok: false, error };
}

/** Parses a full or partial image name, in which `*` matches any text. */
export function parseImagePattern(text: string): Outcome<string, string> {
  return /^[A-Za-z0-9._:/@*[\]-]{1,512}$/.test(text)
    ? { ok: true, value: text }
    : { ok: false, error: "is not an image pattern such as docker.io/* or registry.example.com/shop" };
}

export function parseAccessWord(text: string): Outcome<AccessKind, string> {
  const word = accessKinds.find((known) => known === text);
  return word === undefined
    ? { ok: false, error: `is not one of ${accessKinds.join(", ")}` }
    : { ok: true, value: word };
}

/** Parses a node or zone name, which may contain the characters of a host name. */
export function parseNodeName(text: string): Outcome<string, string> {
  return /^[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/.test(text)
    ? { ok: true, value: text }
    : {
        ok: false,
        error: "is not a valid name: use at most 63 letters, digits, dots, hyphens and underscores",
      };
}

/** Parses `host` or `host:port`, as written before the first slash of an image reference. */
export function parseRegistry(text: string): Outcome<string, string> {
  return /^(?:[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9a-fA-F:]+\])(?::\d{1,5})?$/.test(text)
    ? { ok: true, value: text }
    : { ok: false, error: "is not of the form HOST:PORT, as in image references" };
}

/**
 * Parses `REGISTRY=MIRROR`, such as `docker.io=10.0.0.1:5000`. The registry is written as in image
 * references.
 */
export function parseMirror(text: string): Outcome<readonly [registry: string, mirror: string], string> {
  const at = text.indexOf("=");
  const [registry, mirror] = [
    parseRegistry(text.slice(0, Math.max(at, 0))),
    parseRegistry(text.slice(at + 1)),
  ];
  return registry.ok && mirror.ok
    ? { ok: true, value: [registry.value, mirror.value] }
    : { ok: false, error: "is not of the form REGISTRY=HOST:PORT, as in docker.io=10.0.0.1:5000" };
}

export function parsePercent(text: string): Outcome<number, string> {
  const percent = Number(/^(\d{1,3})\s?%?$/.exec(text)?.[1] ?? "0");
  return percent >= 1 && percent <= 100
    ? { ok: true, value: percent }
    : { ok: false, error: "is not a percentage from 1% to 100%" };
}

export const defaultPort = 7440;

/** Parses `host:port`; the port defaults to 7440. An IPv6 address needs brackets unless it has no port. */
export function parseAddress(text: string): Outcome<string, string> {
  const bare = text.includes("::") || text.split(":").length > 2;
  const match = text.startsWith("[")
    ? /^(\[[0-9a-fA-F:.]+(?:%[A-Za-z0-9._-]+)?\])(?::(\d{1,5}))?$/.exec(text)
    : bare
      ? /^([0-9a-fA-F:.]+)$/.exec(text)
      : /^([A-Za-z0-9._-]+)(?::(\d{1,5}))?$/.exec(text);
  if (/^\d{1,5}$/.test(text))
    return { ok: false, error: `is a port without an address; write it as in 10.0.0.1:${text}` };
  const port = Number(match?.[2] ?? defaultPort);
  if (match === null || port > 65_535)
    return { ok: false, error: "is not an address such as 10.0.0.1:7440 or [fd00::1]:7440" };
  const host = match[1] ?? "";
  return { ok: true, value: `${host.startsWith("[") || !bare ? host : `[${host}]`}:${port}` };
}

/** Parses the agent's listen address. A port alone means that port on all addresses. */
export function parseBind(text: string): Outcome<string, string> {
  return parseAddress(/^\d{1,5}$/.test(text) ? `[::]:${text}` : text);
}

export interface ListenAddress {
  readonly hostname: string;
  readonly port: number;
}

/** Parses a `host:port` to listen on. The port is required. */
export function parseListen(text: string): Outcome<string, string> {
  const address = parseAddress(text);
  if (!address.ok && /^\d+$/.test(text)) return address;
  if (!address.ok || !address.value.endsWith(text.slice(text.lastIndexOf(":"))))
    return { ok: false, error: "is not an address with a port such as 127.0.0.1:9440 or [::]:9440" };
  return address;
}

export function listenAddressOf(address: string): ListenAddress {
  const at = address.lastIndexOf(":");
  return { hostname: address.slice(0, at).replace(/^\[|\]$/g, ""), port: Number(address.slice(at + 1)) };
}

export const logLevels = ["error", "warn", "info", "debug"] as const;
export const logFormats = ["json", "text"] as const;
export type LogLevel = (typeof logLevels)[number];
export type LogFormat = (typeof logFormats)[number];

export const encryptionUses = ["auto", "on", "off"] as const;
export type EncryptionUse = (typeof encryptionUses)[number];

export function parseEncryption(text: string): Outcome<EncryptionUse, string> {
  const use = encryptionUses.find((known) => known === text);
  return use === undefined
    ? { ok: false, error: `is not one of ${encryptionUses.join(", ")}` }
    : { ok: true, value: use };
}

/**
 * Parses `--recover-after`. Returns milliseconds, or undefined for `never`. The minimum is one second,
 * because a shorter delay would treat a restarting machine as permanently gone.
 */
export function parseRecoverAfter(text: string): Outcome<number | undefined, string> {
  if (text === "never") return { ok: true, value: undefined };
  const duration = parseDuration(text);
  if (!duration.ok) return { ok: false, error: `${duration.error}, and is not "never"` };
  return duration.value >= 1_000 ? duration : { ok: false, error: "is less than 1s" };
}

export function parseFailureTimeoutFactor(text: string): Outcome<number, string> {
  return /^([1-9]|10)$/.test(text)
    ? { ok: true, value: Number(text) }
    : { ok: false, error: "is not a whole number from 1 to 10" };
}

export function parseLogLevel(text: string): Outcome<LogLevel, string> {
  const level = logLevels.find((known) => known === text);
  return level === undefined
    ? { ok: false, error: `is not one of ${logLevels.join(", ")}` }
    : { ok: true, value: level };
}

export function parseLogFormat(text: string): Outcome<LogFormat, string> {
  const format = logFormats.find((known) => known === text);
  return format === undefined
    ? { ok: false, error: `is not one of ${logFormats.join(", ")}` }
    : { ok: true, value: format };
}

export function parseDurationIn(text: string, minMs: number, maxMs: number): Outcome<number, string> {
  const duration = parseDuration(text);
  if (!duration.ok || (duration.value >= minMs && duration.value <= maxMs)) return duration;
  return { ok: false, error: `is not between ${formatDuration(minMs)} and ${formatDuration(maxMs)}` };
}
