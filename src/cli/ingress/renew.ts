/**
 * `muster ingress certificate HOST --renew`: marks a certificate as due for renewal in the ingress's store.
 * The old certificate is served until the new one is issued.
 */
import { ingressKey } from "../../model/ingress/status.ts";
import { ProblemError, hasCode } from "../../model/problems/problem.ts";
import { namesCovering, certificateCommand } from "../../addons/ingress/certificates/served.ts";
import { keyOf, readStored, type Kind, type Stored } from "../../addons/ingress/certificates/stored.ts";
import type { StoreClient } from "../../client/store-client.ts";

export interface Renewal {
  readonly host: string;
  /** False if nothing had to change, because the renewal was already due and no backoff delayed it. */
  readonly changed: boolean;
}

const triesMax = 5;

/**
 * Marks the certificate as due. Also resets the backoff after failed requests, but keeps a retry time that
 * the CA has set.
 */
export async function requestRenewal(stores: StoreClient, host: string, nowMs: number): Promise<Renewal> {
  for (const name of namesCovering(host))
    if ((await read(stores, "own", name)) !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: `${host} has an uploaded certificate, which the ingress cannot renew`,
        next: `upload a new one with ${certificateCommand(name)} < FILE, or switch to an automatic certificate with ${certificateCommand(name)} --remove`,
      });
  const ordered = await read(stores, "ordered", host);
  const isKnown =
    ordered === undefined ? await isWaiting(stores, host) : ordered.value.unwantedSinceMs === undefined;
  if (!isKnown) throw await nothingToRenew(stores, host);
  const changes = [
    await update(stores, "attempt", host, (one) => (one.failures > 0 ? { ...one, failures: 0 } : undefined)),
    // A renewal time of zero is in the past on every machine, regardless of clock skew.
    await update(stores, "ordered", host, (one) =>
      one.renewAtMs > nowMs ? { ...one, renewAtMs: 0 } : undefined,
    ),
  ];
  return { host, changed: changes.includes(true) };
}

async function isWaiting(stores: StoreClient, host: string): Promise<boolean> {
  if ((await read(stores, "attempt", host)) !== undefined) return true;
  return (await read(stores, "notes"))?.value.byHost.some(([name]) => name === host) === true;
}

async function nothingToRenew(stores: StoreClient, host: string): Promise<ProblemError> {
  const [, wildcard = host] = namesCovering(host);
  const covering = wildcard === host ? undefined : await read(stores, "ordered", wildcard);
  const isCovered = covering !== undefined && covering.value.unwantedSinceMs === undefined;
  return new ProblemError({
    code: "not-found",
    message: `${host} has no automatic certificate in use, and none is pending`,
    next: isCovered
      ? `the wildcard certificate ${wildcard} covers this host; to renew that certificate, run ${certificateCommand(wildcard)} --renew`
      : "muster ingress lists the host names and their certificates",
  });
}

async function read<K extends Kind>(stores: StoreClient, kind: K, host?: string) {
  const key = keyOf(kind, host);
  const found = await stores.get(ingressKey, key);
  if (found === undefined || readStored(key, found.bytes) === undefined) return undefined;
  // Parse the stored JSON without the schema, so that fields written by later releases are preserved.
  return { version: found.version, value: JSON.parse(Buffer.from(found.bytes).toString()) as Stored[K] };
}

/**
 * Changes a value in the ingress's store by compare-and-set, because the ingress controllers write the same
 * keys. Returns whether there was something to change.
 */
async function update<K extends Kind>(
  stores: StoreClient,
  kind: K,
  host: string,
  change: (value: Stored[K]) => Stored[K] | undefined,
): Promise<boolean> {
  for (let tries = 1; ; tries += 1) {
    const found = await read(stores, kind, host);
    const value = found && change(found.value);
    if (found === undefined || value === undefined) return false;
    try {
      const conditions = { secret: true, ifVersion: found.version };
      await stores.put(ingressKey, keyOf(kind, host), JSON.stringify(value), conditions);
      return true;
    } catch (error) {
      if (tries === triesMax || !hasCode(error, "changed")) throw error;
    }
  }
}
