/**
 * One order for one name, from wherever it stands. The order's URL and key are in the store before anything is validated, and each
 * further step follows from the order's status at the authority. So a successor just calls this again.
 */
import { generateKeyPairSync } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { Client, Order } from "acme-client";
import type { Holding } from "../../../model/lock.ts";
import { AuthorityError, loadAcme, type Authority } from "./authority.ts";
import { renewalMs, type Method } from "./decide.ts";
import type { Dns } from "./dns.ts";
import type { Mirror } from "./mirror.ts";
import type { Settings } from "./parameters.ts";
import { readPair } from "./pem.ts";
import { certificateId, earliestRenewalMs } from "./renewal-info.ts";
import type { Stored } from "./stored.ts";
import {
  failureOf,
  OrderFailure,
  removeRecord,
  startValidation,
  turnMs,
  type Validating,
} from "./validation.ts";

export interface Ordering {
  readonly settings: Settings;
  readonly authority: Authority;
  readonly mirror: Mirror;
  readonly dns: Dns;
  readonly held: Holding & { readonly signal: AbortSignal };
  readonly say: (line: string) => void;
}

type Attempt = Stored["attempt"];
type Pending = NonNullable<Attempt["pending"]>;

/** The pause before an unfinished order goes on. */
const againMs = 60_000;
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

/** A failure of this name is noted in the store. Rejects with a failure that concerns all names: the authority's, or the store's. */
export async function order(host: string, method: Method, ordering: Ordering): Promise<void> {
  const { settings, mirror, held, say } = ordering;
  const isBlind = method === "blind";
  const type = method === "dns" ? "dns-01" : "http-01";
  const before = mirror.get("attempt", host);
  const isSame = before?.authority === settings.authority;
  if (before !== undefined && !isSame) await removeRecord(before, ordering);
  let attempt: Attempt = isSame ? before : { host, authority: settings.authority, isBlind, failures: 0 };
  const note = async (changes: Partial<Attempt>): Promise<void> => {
    await mirror.put("attempt", { ...attempt, ...changes }, held);
    attempt = { ...attempt, ...changes };
  };
  try {
    const client = await ordering.authority.client();
    // A store that takes no write, or a lock that is lost, must cost no order.
    if (attempt.pending === undefined) await note({ isBlind });
    const pending = attempt.pending ?? (await place(host, client, ordering));
    if (attempt.pending === undefined) {
      await note({ pending });
      say(`${host}: ordered${methodNotes[method]}`);
    }
    const saveRecord = (record: string) => note({ pending: { ...pending, record } });
    const validating = { host, type, placedAtMs: pending.placedAtMs ?? 0, saveRecord } as const;
    const pair = readPair(`${pending.key}\n${await complete(validating, pending, client, ordering)}`, host);
    if ("fault" in pair)
      throw new OrderFailure(`the authority's certificate is of no use: ${pair.fault}`, { isOver: true });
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
    say(`${host}: has its certificate`);
  } catch (error) {
    held.signal.throwIfAborted();
    if (!(error instanceof Error) || (error instanceof AuthorityError && error.isOfAll)) throw error;
    const after = afterFailure(attempt, error, Date.now());
    if (after.pending === undefined) await removeRecord(attempt, ordering);
    await note(after);
    return say(`${host}: ${error.message}`);
  }
  await mirror.remove("attempt", host, held);
}

/** Returns the attempt with the failure recorded, and without its order if that order is over. */
export function afterFailure(attempt: Attempt, error: Error, atMs: number): Attempt {
  const { host, pending, failed } = attempt;
  const refusal = error instanceof AuthorityError ? error : undefined;
  const details = error instanceof OrderFailure ? error.details : undefined;
  // An order that the authority does not find gets a second turn.
  const isMissing = refusal?.status === 404 && pending !== undefined && pending.isMissing !== true;
  // A rate limit, or a failure of the authority or of the hook, leaves the order as it is.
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
      retryAtMs: atMs + (refusal?.waitMs ?? (isOver || canUseHttp ? 0 : againMs)),
      challenge: details?.challenge ?? failed?.challenge,
      dnsFailure: details?.challenge === "dns-01" ? error.message : failed?.dnsFailure,
    },
  };
}

/** Places a new order. A renewal names the certificate that it replaces, if the authority supports RFC 9773. */
async function place(
  host: string,
  client: Client,
  { mirror, settings, authority }: Ordering,
): Promise<Pending> {
  const create = async (more: { readonly replaces?: string }): Promise<Pending> => {
    const { url } = await client.createOrder({ identifiers: [{ type: "dns", value: host }], ...more });
    return { url, key: newKey(), placedAtMs: Date.now() };
  };
  const old = mirror.get("ordered", host);
  const replaces = old?.authority === settings.authority ? certificateId(old.pem) : undefined;
  if (replaces === undefined || (await authority.renewalInfoUrl()) === undefined) return create({});
  return create({ replaces }).catch((error: unknown) => {
    // The old certificate is `alreadyReplaced` by an order that was lost, is another account's, or is unknown to the authority.
    const isRefused = error instanceof AuthorityError && !error.isOfAll && error.status !== 429;
    if (!isRefused) throw error;
    return create({});
  });
}

/** A replica of the authority's database may lag: it does not find a new object yet, or shows an earlier status. */
const isLag = (error: unknown): error is AuthorityError =>
  error instanceof AuthorityError &&
  (error.status === 404 || error.status === 409 || error.type === "orderNotReady");

/** Drives the order to its end, and returns the chain. */
async function complete(
  validating: Validating,
  { url, key }: Pending,
  client: Client,
  ordering: Ordering,
): Promise<string> {
  const { host } = validating;
  const endMs = performance.now() + turnMs;
  // Some authorities call a challenge pending while they check it, and begin another check for each response.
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
    if ((waitMs ?? 0) > turnMs)
      throw new AuthorityError("the authority is at work on the order", 429, "", waitMs);
    await delay(Math.max(pauseMs, waitMs ?? 0), undefined, { signal: ordering.held.signal });
  }
  throw lag?.status === 404 ? lag : new Error("the authority is at work on the order");
}
