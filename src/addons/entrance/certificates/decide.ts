/**
 * What to do next for a name, from what the store has and what a look has shown. The figures keep below Let's Encrypt's limits:
 * 300 new orders of an account in 3 hours, and 5 failed proofs of a name in an hour.
 */
import type { CertificateObstacle } from "../../../model/entrance/status.ts";
import { dayMs, isOverdue, ownCommand } from "./served.ts";
import type { Stored } from "./stored.ts";

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
export const ordersMax = 250;
export const ordersWindowMs = 3 * hourMs;
export const unwantedMs = 7 * dayMs;
/** After the first failure, the second, and so on. */
const pausesMs = [minuteMs, 5 * minuteMs, 30 * minuteMs, 2 * hourMs, 6 * hourMs];
/** The same for a name that does not seem to lead here. */
const blindPausesMs = [hourMs, 6 * hourMs, dayMs];
const lookMaxMs = 30_000;
/** A new name fails the check until all proxies know it, which is no reason to use DNS-01. */
const settleMs = 5_000;
/** About a day of short pauses. Let's Encrypt suspends a name after too many failures in a row. */
const chanceFailuresMax = 72;

export interface Look {
  /** Absent: the name leads here. */
  readonly obstacle?: CertificateObstacle;
  readonly hasAddress: boolean;
  /** The name passes the check, but one of its addresses is a dead machine's, so HTTP-01 fails by chance. */
  readonly deadAddress?: CertificateObstacle;
}

export interface Looked extends Look {
  readonly atMs: number;
  /** Since when the looks have been all good, or all bad. */
  readonly sinceMs: number;
  /** A bad look came before the good ones. */
  readonly isMended: boolean;
}

export interface NameFacts {
  readonly host: string;
  readonly ordered?: Stored["ordered"] | undefined;
  readonly attempt?: Stored["attempt"] | undefined;
  readonly looked?: Looked | undefined;
}

export interface Circumstances {
  readonly nowMs: number;
  readonly authority: string;
  /** Its HTTPS needs no root but the usual ones. */
  readonly isPublic: boolean;
  readonly hasHook: boolean;
  /** When the orders of the last window were placed, oldest first. */
  readonly placedMs: readonly number[];
  /** What keeps every request from the authority. */
  readonly pause?: CertificateObstacle | undefined;
  /** The store has only the room that renewals need. */
  readonly full?: CertificateObstacle | undefined;
}

/** `order`: by HTTP-01. `blind`: by HTTP-01, although the name fails the check. `dns`: by DNS-01. */
export type Method = "order" | "blind" | "dns";

export interface Step {
  /** A method also goes on with a pending order. */
  readonly action?: "look" | Method;
  readonly obstacle?: CertificateObstacle;
  /** The wait is a normal part of an order, and no problem. */
  readonly isExpected?: true;
}

export function nextStep(facts: NameFacts, all: Circumstances): Step {
  const { host, ordered, looked } = facts;
  const { nowMs } = all;
  if (ordered?.authority === all.authority && nowMs < ordered.renewAtMs) return {};
  const never = unsigned(host, all) ?? (ordered === undefined ? all.full : undefined);
  const attempt = facts.attempt?.authority === all.authority ? facts.attempt : undefined;
  if (never !== undefined && (attempt?.pending === undefined || never !== all.full))
    return { obstacle: never };
  const name = { ...facts, attempt };
  const step = orderStep(name, all);
  // Without a hook, a pending order has only one way to go on.
  if (host.startsWith("*.") || (attempt?.pending !== undefined && !all.hasHook)) return step;
  if (looked === undefined) return { action: "look" };
  // The first looks come quickly: the proxies may be about to take the thumbprint.
  const everyMs =
    looked.obstacle === undefined
      ? lookMaxMs
      : Math.min(lookMaxMs, Math.max(1_000, (nowMs - looked.sinceMs) / 4));
  return { ...withCheck(step, name, all), ...(nowMs - looked.atMs >= everyMs ? { action: "look" } : {}) };
}

function orderStep(name: NameFacts, all: Circumstances): Step {
  const { pending, failed } = name.attempt ?? {};
  const action = methodOf(name, all);
  const dueMs = Math.max(failed?.retryAtMs ?? 0, pending === undefined ? pauseEndMs(name, all) : 0);
  if (all.nowMs < dueMs) {
    if (failed === undefined) return { isExpected: true };
    const { why, next, dnsFailure = why } = failed;
    const message = dnsFailure === why ? why : `${why}; DNS-01 failed too: ${dnsFailure}`;
    return { obstacle: { message, ...(next === undefined ? {} : { next }), retryAtMs: dueMs } };
  }
  if (all.pause !== undefined) return { obstacle: all.pause };
  const queue = pending === undefined ? queued(all.placedMs, action === "blind") : undefined;
  return queue === undefined ? { action } : { obstacle: queue, isExpected: true };
}

/** With a hook, DNS-01 is used where HTTP-01 is unlikely to work. After a failure of one type, the other type is tried. */
function methodOf({ host, ordered, attempt, looked }: NameFacts, { hasHook }: Circumstances): Method {
  if (host.startsWith("*.")) return "dns";
  const http = looked?.obstacle === undefined ? "order" : "blind";
  if (!hasHook) return http;
  if (looked?.hasAddress === false) return "dns";
  const failed = attempt?.failed?.challenge;
  if (failed !== undefined) return failed === "dns-01" ? http : "dns";
  if (ordered?.challenge === "dns-01" || looked?.deadAddress !== undefined) return "dns";
  return http === "blind" && ordered?.isBlind !== true ? "dns" : http;
}

/** A failed check says little about a name that DNS can validate, or that got its last certificate behind a CDN or a router. */
function isCheckIgnored({ ordered, looked }: NameFacts, { hasHook }: Circumstances): boolean {
  return hasHook || (ordered?.isBlind === true && looked?.hasAddress === true);
}

/** Puts the result of the check before the step's own obstacle, because the name's owner can correct it. */
function withCheck(step: Step, name: NameFacts, all: Circumstances): Step {
  const { obstacle: checked, deadAddress, hasAddress } = name.looked ?? {};
  const hasFailed = name.attempt?.failed?.challenge !== undefined;
  const found = checked ?? (hasFailed ? deadAddress : undefined);
  if (found === undefined) return step;
  const isIgnored = checked === undefined || isCheckIgnored(name, all);
  if (step.obstacle === undefined) {
    if (isIgnored) return step;
    // The authority may reach an address that the machines cannot reach, so its verdict is awaited.
    const { action } = step;
    return {
      obstacle: found,
      ...(action && { action }),
      ...(hasAddress === true ? { isExpected: true } : {}),
    };
  }
  if (isIgnored && !hasFailed) return step;
  return {
    ...step,
    obstacle: { ...found, ...step.obstacle, message: `${found.message}; ${step.obstacle.message}` },
  };
}

/** A machine behind a router may not reach its own public address, so a failed check delays an order and does not forbid it. */
function pauseEndMs(name: NameFacts, all: Circumstances): number {
  const { ordered, attempt, looked } = name;
  const { failures = 0, failed, isBlind = false } = attempt ?? {};
  const after = (pauses: readonly number[]): number =>
    failures === 0 || failed === undefined
      ? 0
      : failed.atMs + (pauses[Math.min(failures, pauses.length) - 1] ?? 0);
  const isIgnored = isCheckIgnored(name, all);
  if (looked?.obstacle !== undefined && !isIgnored)
    return Math.max(looked.sinceMs + (looked.hasAddress ? minuteMs : hourMs), after(blindPausesMs));
  if (looked?.obstacle !== undefined && failures === 0 && ordered?.challenge === undefined)
    return looked.sinceMs + settleMs;
  if ((isBlind && !isIgnored) || (all.hasHook && failures === 1 && failed?.challenge === "http-01")) return 0;
  const isMendedSince = looked?.isMended === true && looked.sinceMs > (failed?.atMs ?? 0);
  const isByChance = looked?.deadAddress !== undefined && failures <= chanceFailuresMax;
  return Math.min(after(pausesMs), isMendedSince || isByChance ? after([20 * minuteMs]) : Infinity);
}

/**
 * Returns whether a wanted wildcard makes orders for the names below it needless: it has a certificate, or is about to get its first.
 * `isProblem` is the flag of the wildcard's note.
 */
export function coversNames(
  { host, ordered, attempt }: NameFacts,
  isProblem: boolean,
  all: Circumstances,
): boolean {
  if (ordered !== undefined) return !isOverdue(ordered, all.nowMs);
  return unsigned(host, all) === undefined && !(isProblem && attempt?.failed !== undefined);
}

/** Blind orders get half of the window at most, so that wrong names leave room for right ones. */
function queued(placedMs: readonly number[], isBlind: boolean): CertificateObstacle | undefined {
  const oldestMs = placedMs.at(isBlind ? -ordersMax / 2 : -ordersMax);
  if (oldestMs === undefined) return undefined;
  const message = `it waits its turn: at most ${ordersMax} certificates are ordered in 3 hours`;
  return { message, retryAtMs: oldestMs + ordersWindowMs };
}

const neverSigned = /(?:^|\.)(localhost|local)$/;
const privatelySigned =
  /(?:^|\.)(internal|arpa|lan|home|corp|localdomain|test|example|invalid|onion|alt|example\.(?:com|net|org))$/;

/** Returns why no order for the name can ever succeed with these settings. */
export function unsigned(
  host: string,
  { isPublic, hasHook }: Pick<Circumstances, "isPublic" | "hasHook">,
): CertificateObstacle | undefined {
  const own = `give a certificate of your own with ${ownCommand(host)} < FILE`;
  const never = neverSigned.exec(host)?.[1];
  if (never !== undefined) return { message: `no public authority signs names in .${never}`, next: own };
  const ending = privatelySigned.exec(host)?.[1];
  if (isPublic && (ending !== undefined || !host.includes(".")))
    return {
      message: `no public authority signs names ${ending === undefined ? "without a dot" : `in .${ending}`}`,
      next: `${own}, or name a private authority with muster add entrance authority=URL authority-ca=@FILE`,
    };
  if (!host.startsWith("*.") || hasHook) return undefined;
  return {
    message: "a wildcard is proved by DNS, and the entrance has no hook that sets TXT records",
    next: `name one with muster add entrance dns-hook=@FILE, or ${own}`,
  };
}

export function afterLook(before: Looked | undefined, look: Look, atMs: number): Looked {
  const isGood = look.obstacle === undefined;
  const isSame =
    before !== undefined &&
    (before.obstacle === undefined) === isGood &&
    (before.deadAddress === undefined) === (look.deadAddress === undefined) &&
    before.hasAddress === look.hasAddress;
  if (isSame) return { ...look, atMs, sinceMs: before.sinceMs, isMended: before.isMended };
  return { ...look, atMs, sinceMs: atMs, isMended: isGood && before !== undefined };
}

/** `chance` is from 0 to 1. A clock that is far ahead must not make each new certificate due at once. */
export function renewalMs(
  { notBeforeMs, notAfterMs }: { readonly notBeforeMs: number; readonly notAfterMs: number },
  nowMs: number,
  chance: number,
): number {
  if (notAfterMs <= nowMs) return nowMs + 2 * dayMs;
  const drawnMs = notBeforeMs + (notAfterMs - notBeforeMs) * (2 / 3 + chance / 12);
  return Math.round(Math.max(drawnMs, nowMs + (notAfterMs - nowMs) / 2));
}

/** A name that comes back within a week finds its certificate: an authority gives only a few for the same name. */
export function fateOf(
  { unwantedSinceMs }: Stored["ordered"],
  isWanted: boolean,
  { nowMs, full }: Pick<Circumstances, "nowMs" | "full">,
): "mark" | "unmark" | "remove" | undefined {
  if (isWanted) return unwantedSinceMs === undefined ? undefined : "unmark";
  if (unwantedSinceMs === undefined) return "mark";
  return nowMs - unwantedSinceMs >= (full === undefined ? unwantedMs : hourMs) ? "remove" : undefined;
}

/** Seconds or a date (RFC 9110), and a week at most. */
export function retryAfterMs(header: string | null, nowMs: number): number | undefined {
  const ms = /^\d+$/.test(header ?? "") ? Number(header) * 1_000 : Date.parse(header ?? "") - nowMs;
  return ms > 0 ? Math.min(ms, 7 * dayMs) : undefined;
}
