/**
 * ACME validation of one host, by HTTP-01 (the ingress proxies answer the challenge) or DNS-01 (the user's
 * DNS hook sets a TXT record).
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Authorization, Client, Order } from "acme-client";
import { AuthorityError, problemOf, type Authority } from "./acme-client.ts";
import type { Dns } from "./dns.ts";
import { callDnsHook } from "./dns-hook.ts";
import type { ChallengeType, Stored } from "./stored.ts";
import type { Holding } from "../../../model/storage/lock.ts";
import type { Mirror } from "./store-cache.ts";
import type { Settings } from "./parameters.ts";

/**
 * Maximum time to wait for one order. A slower order is suspended so that other hosts can proceed, and
 * resumes later.
 */
export const timeSliceMs = 120_000;

interface FailureDetails {
  /**
   * Whether the order has failed permanently. Such a failure counts against the CA's rate limits, and a retry
   * needs a new order.
   */
  readonly isOver: boolean;
  readonly next?: string;
  /** The challenge type that failed. */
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

export interface Validation {
  readonly host: string;
  readonly type: ChallengeType;
  /** The time at which the order was created. */
  readonly placedAtMs: number;
  /** Saves the TXT record's value in the ingress's store. Called before the record is set in DNS. */
  readonly saveRecord: (value: string) => Promise<void>;
}

/**
 * Time after which a TXT record that is missing from DNS counts as a failure rather than slow propagation.
 */
const propagationMs = 15 * 60_000;
const checkHook = "check the dns-hook parameter and the log of the hook's server";

export interface OrderDependencies {
  readonly settings: Settings;
  readonly authority: Authority;
  readonly mirror: Mirror;
  readonly dns: Dns;
  readonly held: Holding & { readonly signal: AbortSignal };
  readonly log: (line: string) => void;
}

/** Prepares the challenge and requests its validation, unless validation has already begun. */
export async function startValidation(
  validation: Validation,
  { challenges }: Authorization,
  client: Client,
  ordering: OrderDependencies,
): Promise<void> {
  const { type } = validation;
  if (challenges.some(({ status }) => status !== "pending")) return;
  const challenge = challenges.find((one) => one.type === type);
  if (challenge === undefined)
    throw new OrderFailure(
      `the certificate authority offers no ${type} challenge for the requested host name`,
      {
        isOver: true,
        challenge: type,
      },
    );
  if (type === "dns-01")
    await setRecord(validation, await client.getChallengeKeyAuthorization(challenge), ordering);
  // Ignore the error that the CA returns for a second response to a challenge: the previous holder of the
  // ordering lock may already have responded. The test CA Pebble returns `malformed` in that case, and Let's
  // Encrypt returns 409.
  await client.completeChallenge(challenge).catch((error: unknown) => {
    const isRepeated =
      error instanceof AuthorityError &&
      (error.status === 409 || (error.status === 400 && error.type === "malformed"));
    if (!isRepeated) throw error;
  });
}

/** Returns the name of the host's TXT record. A domain and its wildcard share the same record. */
export const recordOf = (host: string): string => `_acme-challenge.${host.replace("*.", "")}`;
const recordName = (host: string, dns: Dns): Promise<string> => dns.canonical(recordOf(host));

async function setRecord(
  { host, placedAtMs, saveRecord }: Validation,
  value: string,
  { settings, dns, held }: OrderDependencies,
): Promise<void> {
  await saveRecord(value);
  const name = await recordName(host, dns);
  const fault = await callDnsHook(settings.hook ?? "", "present", { name, value }, held.signal);
  // Check DNS even if the hook failed. The hook may reject a record that already exists because another
  // ingress replica set it before a failover.
  for (const endMs = performance.now() + timeSliceMs; !(await dns.hasTxtRecord(name, value));) {
    if (fault !== undefined)
      throw new OrderFailure(fault, { isOver: false, next: checkHook, challenge: "dns-01" });
    if (performance.now() > endMs)
      throw new OrderFailure(
        `the DNS hook accepted the TXT record ${name}, but the record is not visible in DNS yet`,
        {
          isOver: false,
          next: checkHook,
          ...(Date.now() - placedAtMs > propagationMs ? { challenge: "dns-01" } : {}),
        },
      );
    await delay(2_000, undefined, { signal: held.signal });
  }
}

/** Removes the attempt's TXT record. A leftover record is harmless, so a failure is only logged. */
export async function removeRecord(
  { host, pending }: Stored["attempt"],
  { settings, dns, held, log }: OrderDependencies,
): Promise<void> {
  if (pending?.record === undefined || settings.hook === undefined) return;
  const name = await recordName(host, dns);
  const fault = await callDnsHook(settings.hook, "cleanup", { name, value: pending.record }, held.signal);
  if (fault !== undefined) log(`${host}: cannot remove the TXT record ${name}: ${fault}`);
}

/** Returns an error that explains why the CA failed the order. */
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
      next: "add a CAA record for the certificate authority to the DNS zone, or correct the existing record",
    });
  const challenge = failed?.type === "dns-01" ? "dns-01" : "http-01";
  const details: FailureDetails = failed === undefined ? { isOver: true } : { isOver: true, challenge };
  // The details of these two error types quote an untrusted server's response, so they are not shown.
  if (type !== "unauthorized" && type !== "incorrectResponse")
    return new OrderFailure(
      detail === ""
        ? "the certificate authority marked the order as invalid"
        : `validation failed: ${detail}`,
      details,
    );
  if (challenge === "http-01")
    return new OrderFailure(
      "validation failed: the certificate authority received a response that is not from this fleet; check that the name's public DNS records point to this fleet",
      details,
    );
  return new OrderFailure(
    `validation failed: the certificate authority did not find the expected TXT record at ${recordOf(host)}`,
    {
      ...details,
      next: "check that the DNS hook updates the public zone, that all of the zone's name servers get the update, and that the DNS server in the resolver parameter returns the public zone",
    },
  );
}
