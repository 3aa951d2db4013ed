/**
 * Runs one ACME order for one host, or resumes an unfinished one.
 *
 * The order's URL and private key are saved in the store before validation, and every later step follows from
 * the order's status at the certificate authority (CA). So if another ingress replica takes over the lock for
 * ordering certificates, it resumes by calling `order` again.
 */
import { generateKeyPairSync } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { Client, Order } from "acme-client";
import { AuthorityError, loadAcme } from "./acme-client.ts";
import { renewalMs, type Method } from "./decide.ts";
import { readPair } from "../../../client/ingress/pem.ts";
import { certificateId, earliestRenewalMs } from "./renewal-info.ts";
import type { Stored } from "./stored.ts";
import {
  failureOf,
  OrderFailure,
  removeRecord,
  startValidation,
  timeSliceMs,
  type Validation,
  type OrderDependencies,
} from "./validation.ts";

type Attempt = Stored["attempt"];
type Pending = NonNullable<Attempt["pending"]>;

/** Delay before an unfinished order is resumed. */
const resumeDelayMs = 60_000;
const methodNotes: Readonly<Record<Method, string>> = {
  order: "",
  blind: ", although the name does not seem to point to this fleet",
  dns: ", to be validated by DNS",
};

export function newKey(): string {
  return generateKeyPairSync("ec", { namedCurve: "P-256" })
    .privateKey.export({ type: "pkcs8", format: "pem" })
    .toString();
}

/**
 * Starts or resumes the host's order. A failure that affects only this host is recorded in the store. Rejects
 * if a failure of the CA or the store affects all hosts.
 */
export async function order(host: string, method: Method, ordering: OrderDependencies): Promise<void> {
  const { settings, mirror, held, log } = ordering;
  const isBlind = method === "blind";
  const type = method === "dns" ? "dns-01" : "http-01";
  const before = mirror.get("attempt", host);
  const isSame = before?.authority === settings.authority;
  if (before !== undefined && !isSame) await removeRecord(before, ordering);
  let attempt: Attempt = isSame ? before : { host, authority: settings.authority, isBlind, failures: 0 };
  const saveAttempt = async (changes: Partial<Attempt>): Promise<void> => {
    await mirror.put("attempt", { ...attempt, ...changes }, held);
    attempt = { ...attempt, ...changes };
  };
  try {
    const client = await ordering.authority.client();
    // Write to the store before creating the order. If the store is unwritable or this replica has lost the
    // ordering lock, the write fails before an order counts against the CA's rate limit.
    if (attempt.pending === undefined) await saveAttempt({ isBlind });
    const pending = attempt.pending ?? (await createOrder(host, client, ordering));
    if (attempt.pending === undefined) {
      await saveAttempt({ pending });
      log(`${host}: certificate requested${methodNotes[method]}`);
    }
    const saveRecord = (record: string) => saveAttempt({ pending: { ...pending, record } });
    const validating = { host, type, placedAtMs: pending.placedAtMs ?? 0, saveRecord } as const;
    const pair = readPair(`${pending.key}\n${await complete(validating, pending, client, ordering)}`, host);
    if ("fault" in pair)
      throw new OrderFailure(`the issued certificate is unusable: ${pair.fault}`, { isOver: true });
    await removeRecord(attempt, ordering);
    const nowMs = Date.now();
    const ordered: Stored["ordered"] = {
      host,
      ...pair,
      authority: settings.authority,
      renewAtMs: renewalMs(pair, nowMs, Math.random()),
      obtainedAtMs: nowMs,
      earliestRenewalMs: earliestRenewalMs(mirror.get("ordered", host), nowMs),
      challenge: type,
      isBlind: isBlind || attempt.isBlind,
    };
    await mirror.put("ordered", ordered, held);
    log(`${host}: certificate issued`);
  } catch (error) {
    held.signal.throwIfAborted();
    if (!(error instanceof Error) || (error instanceof AuthorityError && error.isOfAll)) throw error;
    const after = afterFailure(attempt, error, Date.now());
    if (after.pending === undefined) await removeRecord(attempt, ordering);
    await saveAttempt(after);
    return log(`${host}: ${error.message}`);
  }
  await mirror.remove("attempt", host, held);
}

/** Returns the attempt with the failure recorded. The pending order is dropped if it cannot continue. */
export function afterFailure(attempt: Attempt, error: Error, atMs: number): Attempt {
  const { host, pending, failed } = attempt;
  const refusal = error instanceof AuthorityError ? error : undefined;
  const details = error instanceof OrderFailure ? error.details : undefined;
  // An order that the CA cannot find (404) is retried once, because the CA's database replicas may lag.
  const isMissing = refusal?.status === 404 && pending !== undefined && pending.isMissing !== true;
  // The order stays pending after a rate limit, a server error of the CA or a failure of the DNS hook.
  const isRefused = refusal !== undefined && refusal.status < 500 && refusal.status !== 429 && !isMissing;
  const isOver = details?.isOver === true || isRefused;
  const canUseHttp = details?.challenge === "dns-01" && failed === undefined && !host.startsWith("*.");
  const counts = isOver || (refusal !== undefined && pending === undefined);
  return {
    ...attempt,
    pending: isOver || pending === undefined ? undefined : { ...pending, isMissing },
    failures: attempt.failures + (counts ? 1 : 0),
    failed: {
      atMs,
      why: error.message,
      next: details?.next ?? refusal?.next,
      retryAtMs: atMs + (refusal?.waitMs ?? (isOver || canUseHttp ? 0 : resumeDelayMs)),
      challenge: details?.challenge ?? failed?.challenge,
      dnsFailure: details?.challenge === "dns-01" ? error.message : failed?.dnsFailure,
    },
  };
}

/** Creates an order. A renewal identifies the certificate that it replaces, if the CA supports RFC 9773. */
async function createOrder(
  host: string,
  client: Client,
  { mirror, settings, authority }: OrderDependencies,
): Promise<Pending> {
  const create = async (more: { readonly replaces?: string }): Promise<Pending> => {
    const { url } = await client.createOrder({ identifiers: [{ type: "dns", value: host }], ...more });
    return { url, key: newKey(), placedAtMs: Date.now() };
  };
  const old = mirror.get("ordered", host);
  const replaces = old?.authority === settings.authority ? certificateId(old.pem) : undefined;
  if (replaces === undefined || (await authority.renewalInfoUrl()) === undefined) return create({});
  return create({ replaces }).catch((error: unknown) => {
    // Retry without `replaces`. The CA rejects that field if an earlier, abandoned order already named the
    // old certificate (`alreadyReplaced`), or if the certificate is unknown or belongs to another account.
    const isRefused = error instanceof AuthorityError && !error.isOfAll && error.status !== 429;
    if (!isRefused) throw error;
    return create({});
  });
}

/**
 * Returns whether the error may come from replication lag at the CA, which can miss a new object or show an
 * outdated status.
 */
const isLag = (error: unknown): error is AuthorityError =>
  error instanceof AuthorityError &&
  (error.status === 404 || error.status === 409 || error.type === "orderNotReady");

/** Completes the order and returns the certificate chain. */
async function complete(
  validating: Validation,
  { url, key }: Pending,
  client: Client,
  ordering: OrderDependencies,
): Promise<string> {
  const { host } = validating;
  const endMs = performance.now() + timeSliceMs;
  // Respond to the challenge only once. Some CAs still report a challenge as pending during validation, and
  // start another validation for each response.
  let hasResponded = false;
  let lag: AuthorityError | undefined;
  for (let pauseMs = 250; performance.now() < endMs; pauseMs = Math.min(2 * pauseMs, 5_000)) {
    let waitMs: number | undefined;
    try {
      const state: Order & { waitMs?: number } = await client.getOrder({ url } as Order);
      if (state.status === "valid") return await client.getCertificate(state);
      if (state.status === "ready") {
        const [, request] = await (await loadAcme()).crypto.createCsr({ altNames: [host] }, key);
        await client.finalizeOrder(state, request);
        pauseMs = 250;
      } else if (state.status !== "processing") {
        const [authorization] = await client.getAuthorizations(state);
        const { status = "invalid" } = authorization ?? {};
        if (
          state.status === "invalid" ||
          authorization === undefined ||
          !["pending", "valid"].includes(status)
        )
          throw failureOf(host, state, authorization);
        if (status === "pending" && !hasResponded)
          await startValidation(validating, authorization, client, ordering);
        hasResponded = true;
      }
      [lag, waitMs] = [undefined, state.waitMs];
    } catch (error) {
      if (!isLag(error)) throw error;
      [lag, waitMs] = [error, error.waitMs];
    }
    if ((waitMs ?? 0) > timeSliceMs)
      throw new AuthorityError("the certificate authority is still processing the order", 429, "", waitMs);
    await delay(Math.max(pauseMs, waitMs ?? 0), undefined, { signal: ordering.held.signal });
  }
  throw lag?.status === 404 ? lag : new Error("the certificate authority is still processing the order");
}
