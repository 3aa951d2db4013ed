/** The validation of one name: by HTTP-01, which the proxies answer, or by DNS-01, whose TXT record the hook sets. */
import { setTimeout as delay } from "node:timers/promises";
import type { Authorization, Client, Order } from "acme-client";
import { AuthorityError, problemOf } from "./authority.ts";
import type { Dns } from "./dns.ts";
import { tellHook } from "./hook.ts";
import type { Ordering } from "./order.ts";
import type { ChallengeType, Stored } from "./stored.ts";

/** An order that takes longer gives its place to another name, and goes on later. */
export const turnMs = 120_000;

interface FailureDetails {
  /** The order has ended, and has cost a validation or a certificate. */
  readonly isOver: boolean;
  readonly next?: string;
  /** The challenge type that does not work. */
  readonly challenge?: ChallengeType;
}

export class OrderFailure extends Error {
  override readonly name = "OrderFailure";
  readonly details: FailureDetails;

  constructor(message: string, details: FailureDetails) {
    super(message);
    this.details = details;
  }
}

export interface Validating {
  readonly host: string;
  readonly type: ChallengeType;
  /** When the order was placed. */
  readonly placedAtMs: number;
  /** Stores the value of the TXT record before the record is set. */
  readonly saveRecord: (value: string) => Promise<void>;
}

/** After this time a TXT record that DNS does not show is taken as lost, and no longer as slow. */
const propagationMs = 15 * 60_000;
const checkHook = "check dns-hook, and the hook's own log";

/** Prepares the challenge and asks the authority to validate it, unless a validation has begun already. */
export async function startValidation(
  validating: Validating,
  { challenges }: Authorization,
  client: Client,
  ordering: Ordering,
): Promise<void> {
  const { type } = validating;
  if (challenges.some(({ status }) => status !== "pending")) return;
  const challenge = challenges.find((one) => one.type === type);
  if (challenge === undefined)
    throw new OrderFailure(`the authority offers no ${type} challenge for this name`, {
      isOver: true,
      challenge: type,
    });
  if (type === "dns-01")
    await setRecord(validating, await client.getChallengeKeyAuthorization(challenge), ordering);
  // A predecessor may have responded. Pebble calls a second response malformed, and Let's Encrypt a conflict.
  await client.completeChallenge(challenge).catch((error: unknown) => {
    const isRepeated =
      error instanceof AuthorityError &&
      (error.status === 409 || (error.status === 400 && error.type === "malformed"));
    if (!isRepeated) throw error;
  });
}

/** A name and its wildcard have the same record. */
export const recordOf = (host: string): string => `_acme-challenge.${host.replace("*.", "")}`;
const recordName = (host: string, dns: Dns): Promise<string> => dns.canonical(recordOf(host));

async function setRecord(
  { host, placedAtMs, saveRecord }: Validating,
  value: string,
  { settings, dns, held }: Ordering,
): Promise<void> {
  await saveRecord(value);
  const name = await recordName(host, dns);
  const fault = await tellHook(settings.hook ?? "", "present", { name, value }, held.signal);
  // A hook may refuse the record that it has set for a predecessor.
  for (const endMs = performance.now() + turnMs; !(await dns.hasText(name, value));) {
    if (fault !== undefined)
      throw new OrderFailure(fault, { isOver: false, next: checkHook, challenge: "dns-01" });
    if (performance.now() > endMs)
      throw new OrderFailure(
        `the DNS hook has accepted the TXT record ${name}, but DNS does not show it yet`,
        {
          isOver: false,
          next: checkHook,
          ...(Date.now() - placedAtMs > propagationMs ? { challenge: "dns-01" } : {}),
        },
      );
    await delay(2_000, undefined, { signal: held.signal });
  }
}

/** A record that stays does no harm, so a failure is only logged. */
export async function removeRecord(
  { host, pending }: Stored["attempt"],
  { settings, dns, held, say }: Ordering,
): Promise<void> {
  if (pending?.record === undefined || settings.hook === undefined) return;
  const name = await recordName(host, dns);
  const fault = await tellHook(settings.hook, "cleanup", { name, value: pending.record }, held.signal);
  if (fault !== undefined) say(`${host}: the TXT record ${name} stays: ${fault}`);
}

/** Explains why the authority has ended an order. */
export function failureOf(
  host: string,
  state: Order,
  authorization: Authorization | undefined,
): OrderFailure {
  const failed = authorization?.challenges.find(({ error }) => error !== undefined);
  const { type, detail } = problemOf(failed?.error ?? state.error);
  if (type === "caa")
    return new OrderFailure(`a CAA record forbids the certificate: ${detail}`, {
      isOver: true,
      next: "add a CAA record for the authority to the name's zone, or correct the existing record",
    });
  const challenge = failed?.type === "dns-01" ? "dns-01" : "http-01";
  const details: FailureDetails = failed === undefined ? { isOver: true } : { isOver: true, challenge };
  // The details of these two types repeat a foreign server's response.
  if (type !== "unauthorized" && type !== "incorrectResponse")
    return new OrderFailure(
      detail === "" ? "the authority has ended the order" : `validation failed: ${detail}`,
      details,
    );
  if (challenge === "http-01")
    return new OrderFailure(
      "validation failed: the authority got another response than this fleet's, so from outside the name leads elsewhere",
      details,
    );
  return new OrderFailure(
    `validation failed: the authority did not find the expected TXT record at ${recordOf(host)}`,
    {
      ...details,
      next: "check that dns-hook changes the public zone, that all its name servers get the change, and that resolver shows the public zone",
    },
  );
}
