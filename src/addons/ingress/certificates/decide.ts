/**
 * Decides the next step in obtaining a host's certificate, from the stored state and the result of the
 * self-check. In the self-check, the ingress tests whether the host name points to this fleet before it asks
 * the certificate authority (CA) to validate it.
 *
 * The constants stay below Let's Encrypt's rate limits: 300 new orders per account in 3 hours, and 5 failed
 * validations per host per hour.
 */
import { isFuture } from "../../../model/future-time.ts";
import type { CertificateObstacle } from "../../../model/ingress/status.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { dayMs, isOverdue, certificateCommand } from "./served.ts";
import type { Stored } from "./stored.ts";

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
export const ordersMax = 250;
export const ordersWindowMs = 3 * hourMs;
const unwantedMs = 7 * dayMs;
const retryAfterMaxMs = 7 * dayMs;
/** Backoff after the first failure, the second, and so on. */
const backoffMs = [minuteMs, 5 * minuteMs, 30 * minuteMs, 2 * hourMs, 6 * hourMs];
/** Backoff after each failed order for a host that also fails the self-check. */
const blindBackoffMs = [hourMs, 6 * hourMs, dayMs];
const checkIntervalMaxMs = 30_000;
/**
 * Grace period before a new host falls back to DNS-01. The self-check fails briefly for any new host, until
 * every ingress replica has its route.
 */
const settleMs = 5_000;
/**
 * If one of a host's DNS addresses belongs to a dead node, validation fails at random, so the order is
 * retried every 20 minutes. This limit ends those fast retries after about a day, because Let's Encrypt
 * suspends a host after too many consecutive failures.
 */
const randomFailuresMax = 72;

export interface SelfCheck {
  /** The reason why the self-check failed. Absent if the host points to this fleet. */
  readonly obstacle?: CertificateObstacle;
  readonly hasAddress: boolean;
  /**
   * Set if the host passes the self-check but one of its DNS addresses belongs to a dead node. HTTP-01 then
   * fails whenever the CA picks that address.
   */
  readonly deadAddress?: CertificateObstacle;
}

export interface SelfCheckState extends SelfCheck {
  readonly atMs: number;
  /** The time since which the self-check has had the same result. */
  readonly sinceMs: number;
  /** Whether the self-check failed before it started to pass. */
  readonly hasRecovered: boolean;
}

export interface NameFacts {
  readonly host: string;
  readonly ordered?: Stored["ordered"] | undefined;
  readonly attempt?: Stored["attempt"] | undefined;
  readonly selfCheck?: SelfCheckState | undefined;
}

export interface OrderContext {
  readonly nowMs: number;
  readonly authority: string;
  /** Whether the CA is public, meaning that the system's root certificates verify its HTTPS endpoint. */
  readonly isPublic: boolean;
  readonly hasHook: boolean;
  /** Creation times of the orders in the current rate limit window, oldest first. */
  readonly placedMs: readonly number[];
  /** If set, all requests to the CA are paused, for this reason. */
  readonly pause?: CertificateObstacle | undefined;
  /**
   * Set if the certificate store is nearly full. Its remaining capacity is reserved for renewals, so new
   * hosts must wait.
   */
  readonly full?: CertificateObstacle | undefined;
  /** Whether the wall clock has run for an hour without a step. */
  readonly isClockSteady?: boolean;
}

/**
 * The validation method:
 * - `order`: HTTP-01
 * - `blind`: HTTP-01, although the host fails the self-check
 * - `dns`: DNS-01
 */
export type Method = "order" | "blind" | "dns";

export interface Step {
  /**
   * `look` means: run the self-check. A `Method` means: start an order with that method, or resume the
   * pending order.
   */
  readonly action?: "look" | Method;
  readonly obstacle?: CertificateObstacle;
  /** Set if the wait is a normal part of ordering and should not be reported as a problem. */
  readonly isExpected?: true;
}

/** A self-check or a failure with a future time delays nothing. */
function withoutFutureTimes({ attempt, selfCheck, ...facts }: NameFacts, nowMs: number): NameFacts {
  const { failed } = attempt ?? {};
  return {
    ...facts,
    selfCheck: isFuture(selfCheck?.atMs, nowMs) ? undefined : selfCheck,
    attempt:
      attempt && failed && isFuture(failed.atMs, nowMs)
        ? { ...attempt, failed: { ...failed, atMs: 0, retryAtMs: 0 } }
        : attempt,
  };
}

export function nextStep(stored: NameFacts, all: OrderContext): Step {
  const { nowMs } = all;
  const facts = withoutFutureTimes(stored, nowMs);
  const { host, ordered, selfCheck } = facts;
  if (ordered?.authority === all.authority && nowMs < ordered.renewAtMs) return {};
  const unissuable = whyUnissuable(host, all);
  const permanentReason = unissuable ?? (ordered === undefined ? all.full : undefined);
  const attempt = facts.attempt?.authority === all.authority ? facts.attempt : undefined;
  if (permanentReason !== undefined && (attempt?.pending === undefined || unissuable !== undefined))
    return { obstacle: permanentReason };
  const name = { ...facts, attempt };
  const step = orderStep(name, all);
  // The self-check is skipped if there is no choice of method: for a wildcard, or for a pending order without
  // a DNS hook.
  if (host.startsWith("*.") || (attempt?.pending !== undefined && !all.hasHook)) return step;
  if (selfCheck === undefined) return { action: "look" };
  // Repeat a failed self-check quickly at first. The ingress replicas need the ACME account's thumbprint to
  // answer the check, and may not have received the thumbprint yet.
  const everyMs =
    selfCheck.obstacle === undefined
      ? checkIntervalMaxMs
      : Math.min(checkIntervalMaxMs, Math.max(1_000, (nowMs - selfCheck.sinceMs) / 4));
  return { ...withCheck(step, name, all), ...(nowMs - selfCheck.atMs >= everyMs ? { action: "look" } : {}) };
}

function orderStep(name: NameFacts, all: OrderContext): Step {
  const { pending, failed } = name.attempt ?? {};
  const action = methodOf(name, all);
  const dueMs = Math.max(failed?.retryAtMs ?? 0, pending === undefined ? backoffEndMs(name, all) : 0);
  if (all.nowMs < dueMs) {
    if (failed === undefined) return { isExpected: true };
    const { why, next, dnsFailure = why } = failed;
    const message = dnsFailure === why ? why : `${why}; DNS-01 failed too: ${dnsFailure}`;
    return { obstacle: { message, ...omitUndefined({ next }), retryAtMs: dueMs } };
  }
  if (all.pause !== undefined) return { obstacle: all.pause };
  const queue = pending === undefined ? rateLimitReason(all.placedMs, action === "blind") : undefined;
  return queue === undefined ? { action } : { obstacle: queue, isExpected: true };
}

/**
 * Returns the validation method. With a DNS hook, DNS-01 is used if HTTP-01 is unlikely to work. After one
 * challenge type fails, the other is tried.
 */
function methodOf({ host, ordered, attempt, selfCheck }: NameFacts, { hasHook }: OrderContext): Method {
  if (host.startsWith("*.")) return "dns";
  const http = selfCheck?.obstacle === undefined ? "order" : "blind";
  if (!hasHook) return http;
  if (selfCheck?.hasAddress === false) return "dns";
  const failed = attempt?.failed?.challenge;
  if (failed !== undefined) return failed === "dns-01" ? http : "dns";
  if (ordered?.challenge === "dns-01" || selfCheck?.deadAddress !== undefined) return "dns";
  return http === "blind" && ordered?.isBlind !== true ? "dns" : http;
}

/**
 * Returns whether a failed self-check should be ignored. That is the case if the host can use DNS-01, or if
 * its last certificate was issued despite a failed self-check, as happens behind a CDN or a NAT router.
 */
function isCheckIgnored({ ordered, selfCheck }: NameFacts, { hasHook }: OrderContext): boolean {
  return hasHook || (ordered?.isBlind === true && selfCheck?.hasAddress === true);
}

/**
 * Adds a failed self-check to the step's reason for waiting. The self-check's message comes first, because
 * the domain's owner can act on it.
 */
function withCheck(step: Step, name: NameFacts, all: OrderContext): Step {
  const { obstacle: checked, deadAddress, hasAddress } = name.selfCheck ?? {};
  const hasFailed = name.attempt?.failed?.challenge !== undefined;
  const found = checked ?? (hasFailed ? deadAddress : undefined);
  if (found === undefined) return step;
  const isIgnored = checked === undefined || isCheckIgnored(name, all);
  if (step.obstacle === undefined) {
    if (isIgnored) return step;
    // The CA may reach an address that the nodes cannot. So if the host has an address, a failed self-check
    // is not reported as a problem until validation fails too.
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

/**
 * Returns the time at which the host's backoff ends. A failed self-check delays an order but does not prevent
 * it, because a node behind a NAT router may be unable to reach its own public address even though the CA
 * can.
 */
function backoffEndMs(name: NameFacts, all: OrderContext): number {
  const { ordered, attempt, selfCheck } = name;
  const { failures = 0, failed, isBlind = false } = attempt ?? {};
  const after = (pauses: readonly number[]): number =>
    failures === 0 || failed === undefined
      ? 0
      : failed.atMs + (pauses[Math.min(failures, pauses.length) - 1] ?? 0);
  const isIgnored = isCheckIgnored(name, all);
  if (selfCheck?.obstacle !== undefined && !isIgnored)
    return Math.max(selfCheck.sinceMs + (selfCheck.hasAddress ? minuteMs : hourMs), after(blindBackoffMs));
  if (selfCheck?.obstacle !== undefined && failures === 0 && ordered?.challenge === undefined)
    return selfCheck.sinceMs + settleMs;
  if ((isBlind && !isIgnored) || (all.hasHook && failures === 1 && failed?.challenge === "http-01")) return 0;
  const hasRecoveredSince = selfCheck?.hasRecovered === true && selfCheck.sinceMs > (failed?.atMs ?? 0);
  const isByChance = selfCheck?.deadAddress !== undefined && failures <= randomFailuresMax;
  return Math.min(after(backoffMs), hasRecoveredSince || isByChance ? after([20 * minuteMs]) : Infinity);
}

/**
 * Returns whether a wildcard host makes orders for its subdomains unnecessary, because the wildcard has a
 * certificate or is about to get one. `isProblem` is true if the wildcard's order has been failing long
 * enough to be reported as a problem.
 */
export function coversNames(
  { host, ordered, attempt }: NameFacts,
  isProblem: boolean,
  all: OrderContext,
): boolean {
  if (ordered !== undefined) return !isOverdue(ordered, all.nowMs);
  return whyUnissuable(host, all) === undefined && !(isProblem && attempt?.failed !== undefined);
}

/**
 * Returns a reason to wait if the order rate limit is reached. Orders for hosts that fail the self-check
 * (`isBlind`) may use only half of the limit, so misconfigured hosts cannot starve the others.
 */
function rateLimitReason(placedMs: readonly number[], isBlind: boolean): CertificateObstacle | undefined {
  const oldestMs = placedMs.at(isBlind ? -ordersMax / 2 : -ordersMax);
  if (oldestMs === undefined) return undefined;
  const message = `queued: at most ${ordersMax} certificates are requested in 3 hours`;
  return { message, retryAtMs: oldestMs + ordersWindowMs };
}

const neverSigned = /(?:^|\.)(localhost|local)$/;
const privatelySigned =
  /(?:^|\.)(internal|arpa|lan|home|corp|localdomain|test|example|invalid|onion|alt|example\.(?:com|net|org))$/;

/** Returns the reason why no order for the host can succeed with these settings, or undefined if one can. */
export function whyUnissuable(
  host: string,
  { isPublic, hasHook }: Pick<OrderContext, "isPublic" | "hasHook">,
): CertificateObstacle | undefined {
  const uploadHint = `upload a certificate with ${certificateCommand(host)} < FILE`;
  const permanentReason = neverSigned.exec(host)?.[1];
  if (permanentReason !== undefined)
    return { message: `Muster requests no certificates for .${permanentReason} names`, next: uploadHint };
  const ending = privatelySigned.exec(host)?.[1];
  if (isPublic && (ending !== undefined || !host.includes(".")))
    return {
      message: `no public authority signs names ${ending === undefined ? "without a dot" : `in .${ending}`}`,
      next: `${uploadHint}, or use a private CA with muster add ingress authority=URL authority-ca=@FILE`,
    };
  if (!host.startsWith("*.") || hasHook) return undefined;
  return {
    message: "a wildcard requires DNS-01 validation, but the ingress has no DNS hook to set TXT records",
    next: `configure a DNS hook with muster add ingress dns-hook=@FILE, or ${uploadHint}`,
  };
}

export function afterSelfCheck(
  before: SelfCheckState | undefined,
  check: SelfCheck,
  atMs: number,
): SelfCheckState {
  const isGood = check.obstacle === undefined;
  const isSame =
    before !== undefined &&
    (before.obstacle === undefined) === isGood &&
    (before.deadAddress === undefined) === (check.deadAddress === undefined) &&
    before.hasAddress === check.hasAddress;
  if (isSame)
    return { ...check, atMs, sinceMs: Math.min(before.sinceMs, atMs), hasRecovered: before.hasRecovered };
  return { ...check, atMs, sinceMs: atMs, hasRecovered: isGood && before !== undefined };
}

/**
 * Returns the renewal time. `random` is a random number from 0 to 1. The result is always in the future.
 * Otherwise, a clock that is far ahead would make each new certificate due at once.
 */
export function renewalMs(
  { notBeforeMs, notAfterMs }: { readonly notBeforeMs: number; readonly notAfterMs: number },
  nowMs: number,
  random: number,
): number {
  if (notAfterMs <= nowMs) return nowMs + 2 * dayMs;
  const drawnMs = notBeforeMs + (notAfterMs - notBeforeMs) * (2 / 3 + random / 12);
  return Math.round(Math.max(drawnMs, nowMs + (notAfterMs - nowMs) / 2));
}

/** Returns the certificate with a renewal time from its own dates, if it was obtained at a future time. */
export function redated(ordered: Stored["ordered"], nowMs: number): Stored["ordered"] | undefined {
  if (!isFuture(ordered.obtainedAtMs, nowMs)) return undefined;
  const renewAtMs = Math.min(ordered.renewAtMs, renewalMs(ordered, ordered.notBeforeMs, 0));
  return { ...ordered, renewAtMs, obtainedAtMs: nowMs, earliestRenewalMs: undefined, renewalInfo: undefined };
}

/** Returns the rate limit state without the orders and the pause that have ended, or have a future time. */
export function currentPace(
  { placedMs, pause }: Pick<Stored["pace"], "placedMs" | "pause">,
  nowMs: number,
): Pick<Stored["pace"], "placedMs" | "pause"> {
  // The start of a stored pause may be unknown.
  const isPaused =
    pause !== undefined &&
    nowMs < pause.untilMs &&
    !isFuture(pause.sinceMs ?? pause.untilMs - retryAfterMaxMs, nowMs);
  return {
    placedMs: placedMs.filter((ms) => ms > nowMs - ordersWindowMs && !isFuture(ms, nowMs)),
    pause: isPaused ? pause : undefined,
  };
}

/**
 * Returns whether to mark a certificate as unused, clear that mark, or remove the certificate. An unused
 * certificate is kept for a week (an hour if the store is nearly full). Its host may be added again, and a CA
 * rate-limits repeated orders for the same host.
 */
export function cleanupActionOf(
  { unwantedSinceMs, notBeforeMs }: Stored["ordered"],
  isWanted: boolean,
  { nowMs, full, isClockSteady = false }: Pick<OrderContext, "nowMs" | "full" | "isClockSteady">,
): "mark" | "unmark" | "remove" | undefined {
  if (isWanted) return unwantedSinceMs === undefined ? undefined : "unmark";
  if (unwantedSinceMs === undefined || isFuture(unwantedSinceMs, nowMs)) return "mark";
  // A mark that is older than its certificate is from a clock that was behind.
  if (isFuture(notBeforeMs, unwantedSinceMs) && nowMs >= notBeforeMs) return "mark";
  const ageMs = nowMs - unwantedSinceMs;
  return (full === undefined ? isClockSteady && ageMs >= unwantedMs : ageMs >= hourMs) ? "remove" : undefined;
}

/** Parses a Retry-After header, which holds seconds or a date (RFC 9110). The result is capped at a week. */
export function retryAfterMs(header: string | null, nowMs: number): number | undefined {
  const ms = /^\d+$/.test(header ?? "") ? Number(header) * 1_000 : Date.parse(header ?? "") - nowMs;
  return ms > 0 ? Math.min(ms, retryAfterMaxMs) : undefined;
}
