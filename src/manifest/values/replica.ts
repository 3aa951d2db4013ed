/**
 * Parsers for the values of replica fields. An error is worded to follow the value, as in "has an invalid
 * host name".
 */
import { isIPv4, isIPv6 } from "node:net";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { nodeAsHost } from "../../model/deployment/spec.ts";
import { describe } from "../validation/check.ts";
import { deploymentLabelPattern, stopTimeoutMsMax } from "./fields.ts";
import { parseDuration } from "./quantity.ts";
import type { NamedTexts } from "../schemas/text-schemas.ts";

/** Maximum length of a host name (RFC 1035, 2.3.4). */
const hostLengthMax = 253;
/** More permissive than a strict host name, because real names contain underscores. */
const hostPattern = /^[a-z0-9_](?:[a-z0-9_-]*[a-z0-9_])?(?:\.[a-z0-9_](?:[a-z0-9_-]*[a-z0-9_])?)*$/;

/**
 * Parses `NAME:ADDRESS` into canonical form. The address may be in brackets, and `=` may replace the colon.
 */
export function parseExtraHost(text: string): Outcome<string, string> {
  const [, written = "", host = ""] = /^([^:=]+)[:=](.+)$/.exec(text) ?? [];
  if (written === "") return refused("is not of the form NAME:ADDRESS, such as db.example.com:192.0.2.7");
  const name = written.toLowerCase();
  if (name.length > hostLengthMax || !hostPattern.test(name)) return refused("has an invalid host name");
  const address = canonicalAddress(host);
  return address === undefined
    ? refused(`has an invalid address: use an IP address such as 192.0.2.7 or 2001:db8::7, or ${nodeAsHost}`)
    : ok(`${name}:${address}`);
}

function canonicalAddress(written: string): string | undefined {
  const text = written.replace(/^\[(.*)\]$/, "$1");
  if (text === nodeAsHost || isIPv4(text)) return text;
  return isIPv6(text) && !text.includes("%") ? new URL(`http://[${text}]`).hostname.slice(1, -1) : undefined;
}

/** The sysctls that are scoped to an IPC namespace, in addition to `fs.mqueue.` (ipc_namespaces(7)). */
const ipcSettings: ReadonlySet<string> = new Set([
  ...["kernel.msgmax", "kernel.msgmnb", "kernel.msgmni", "kernel.sem", "kernel.shmall", "kernel.shmmax"],
  ...["kernel.shmmni", "kernel.shm_rmid_forced"],
]);

/**
 * Validates and normalizes a sysctl value. The sysctl must belong to the network or IPC namespace, so that it
 * affects only the replica.
 */
export function parseSysctl(name: string, text: string): Outcome<string, string> {
  if (!/^[a-z]+(?:\.[A-Za-z0-9_-]+)+$/.test(name))
    return refused(`${describe(name)} is not a kernel parameter such as net.core.somaxconn`);
  if (name === "kernel.hostname")
    return refused(`${name} cannot be set as a sysctl: use the hostname setting`);
  if (!/^(?:net|fs\.mqueue)\./.test(name) && !ipcSettings.has(name))
    return refused(`${name} applies to the whole host, not to one replica: set it on the nodes`);
  const value = text.trim().replaceAll(/\s+/g, " ");
  return value === "" ? refused(`${name} has no value`) : ok(value);
}

export const sysctlNames: NamedTexts = { what: "setting", pattern: /^/, parse: parseSysctl };

/** Parses a sysctl given as `NAME=VALUE`. */
export function parseSysctlLine(text: string): Outcome<readonly [string, string], string> {
  const at = text.indexOf("=");
  if (at < 0) return refused("is not of the form NAME=VALUE, such as net.core.somaxconn=1024");
  const name = text.slice(0, at);
  const value = parseSysctl(name, text.slice(at + 1));
  return value.ok ? ok([name, value.value]) : refused(`is invalid: ${value.error}`);
}

/** Parses a label given as `NAME=value`. */
export function parseLabelLine(text: string): Outcome<readonly [string, string], string> {
  const at = text.indexOf("=");
  if (at < 0) return refused("is not of the form NAME=value");
  return deploymentLabelPattern.test(text.slice(0, at))
    ? ok([text.slice(0, at), text.slice(at + 1)])
    : refused("has an invalid label name: use 1 to 4096 characters, without control characters");
}

export function parseStopTimeout(text: string): Outcome<number, string> {
  const duration = parseDuration(text);
  return duration.ok && duration.value > stopTimeoutMsMax ? refused("is longer than a week") : duration;
}
