/**
 * ACME Renewal Information (ARI, RFC 9773). The CA suggests when to renew, for example before it revokes a
 * certificate.
 */
import { X509Certificate } from "node:crypto";
import * as v from "valibot";
import { isFuture } from "../../../model/future-time.ts";
import { AuthorityError, type Authority } from "./acme-client.ts";
import { dayMs } from "./served.ts";
import type { Stored } from "./stored.ts";

type Ordered = Stored["ordered"];

export interface RenewalInfo {
  /** The suggested renewal window. Absent if the request failed or the response was invalid. */
  readonly window?: { readonly startMs: number; readonly endMs: number } | undefined;
  /** How long to wait before the next request. */
  readonly waitMs?: number | undefined;
}

const pollMs = { min: 60_000, usual: 6 * 3_600_000, max: dayMs, afterOutage: 15 * 60_000 };
const responseSchema = v.object({ suggestedWindow: v.object({ start: v.string(), end: v.string() }) });

/**
 * Returns whether to poll renewal info now. Only unexpired certificates from this CA that are not already due
 * for renewal are polled.
 */
export function isPollDue(ordered: Ordered, authority: string, nowMs: number): boolean {
  const { pollAtMs = 0 } = ordered.renewalInfo ?? {};
  return (
    ordered.authority === authority &&
    nowMs < Math.min(ordered.renewAtMs, ordered.notAfterMs) &&
    (nowMs >= pollAtMs || isFuture(pollAtMs - pollMs.max, nowMs))
  );
}

/** Requests the renewal window from the directory's `renewalInfo` URL. */
export async function fetchRenewalInfo(authority: Authority, url: string, pem: string): Promise<RenewalInfo> {
  const id = certificateId(pem);
  if (id === undefined) return { waitMs: pollMs.max };
  try {
    const { data, waitMs } = await authority.get(`${url.replace(/\/+$/, "")}/${id}`);
    const parsed = v.safeParse(responseSchema, data);
    if (!parsed.success) return {};
    const { start, end } = parsed.output.suggestedWindow;
    const [startMs, endMs] = [Date.parse(start), Date.parse(end)];
    return startMs < endMs ? { window: { startMs, endMs }, waitMs } : {};
  } catch (error) {
    if (!(error instanceof AuthorityError)) throw error;
    // A 404 is temporary, because a lagging database replica at the CA may not have a new certificate yet.
    const isTemporary = error.status === 0 || error.status === 404 || error.status >= 500;
    return { waitMs: error.waitMs ?? (isTemporary ? pollMs.afterOutage : undefined) };
  }
}

/**
 * Returns the certificate with its next poll time, and with a new renewal time if the window has changed.
 * `random` is a random number from 0 to 1. A quarter of the lifetime is always left for retries, regardless
 * of the suggested window.
 */
export function withRenewalInfo(
  ordered: Ordered,
  { window, waitMs = pollMs.usual }: RenewalInfo,
  nowMs: number,
  random: number,
): Ordered {
  const pollAtMs = nowMs + Math.min(Math.max(waitMs, pollMs.min), pollMs.max);
  const known = ordered.renewalInfo?.window;
  const isUnchanged = window === undefined || Bun.deepEquals(window, known);
  if (isUnchanged || ordered.renewAtMs <= nowMs)
    return { ...ordered, renewalInfo: { pollAtMs, window: known } };
  const { notBeforeMs, notAfterMs, earliestRenewalMs = 0 } = ordered;
  const drawnMs = window.startMs + random * (window.endMs - window.startMs);
  const latestMs = notAfterMs - (notAfterMs - notBeforeMs) / 4;
  const renewAtMs = Math.round(Math.max(Math.min(drawnMs, latestMs), earliestRenewalMs));
  return { ...ordered, renewAtMs, renewalInfo: { pollAtMs, window } };
}

/**
 * Returns the earliest renewal time for a new certificate, or undefined for no limit. There is a limit if the
 * CA asked to renew the `replaced` certificate soon after issuing it. This prevents an order loop with a CA
 * that always asks for immediate renewal.
 */
export function earliestRenewalMs(replaced: Ordered | undefined, nowMs: number): number | undefined {
  if (replaced?.renewalInfo?.window === undefined || replaced.renewalInfo.window.startMs > nowMs)
    return undefined;
  const pauseMs = Math.min(dayMs, (replaced.notAfterMs - replaced.notBeforeMs) / 5);
  return nowMs - (replaced.obtainedAtMs ?? 0) < 2 * pauseMs ? Math.round(nowMs + pauseMs) : undefined;
}

const tags = { integer: 0x02, extensions: 0xa3, keyIdentifier: 0x80 };
/** OID 2.5.29.35, authorityKeyIdentifier. */
const authorityKeyOid = Buffer.from([0x55, 0x1d, 0x23]);

/**
 * Returns `AUTHORITY-KEY-ID.SERIAL` of the first certificate in `pem`, or undefined if the certificate has no
 * authority key identifier.
 */
export function certificateId(pem: string): string | undefined {
  try {
    const { raw } = new X509Certificate(pem.slice(pem.indexOf("-----BEGIN CERTIFICATE")));
    const fields = childrenOf(childrenOf(derElements(raw)[0])[0]);
    const serial = fields.find(({ tag }) => tag === tags.integer);
    const extension = childrenOf(childrenOf(fields.find(({ tag }) => tag === tags.extensions))[0])
      .map(childrenOf)
      .find(([oid]) => oid?.content.equals(authorityKeyOid));
    const key = childrenOf(childrenOf(extension?.at(-1))[0]).find(({ tag }) => tag === tags.keyIdentifier);
    return key && serial && [key, serial].map(({ content }) => content.toString("base64url")).join(".");
  } catch {
    return undefined;
  }
}

interface DerElement {
  readonly tag: number;
  readonly content: Buffer;
}

const childrenOf = (element: DerElement | undefined): readonly DerElement[] =>
  element === undefined ? [] : derElements(element.content);

/** Splits DER into its top-level elements. Throws if the bytes are truncated. */
function derElements(bytes: Buffer): readonly DerElement[] {
  const elements: DerElement[] = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes.readUInt8(at + 1);
    const lengthBytes = first < 0x80 ? 0 : first - 0x80;
    const start = at + 2 + lengthBytes;
    const end = start + (first < 0x80 ? first : bytes.readUIntBE(at + 2, lengthBytes));
    elements.push({ tag: bytes.readUInt8(at), content: bytes.subarray(start, end) });
    at = end;
  }
  return elements;
}
