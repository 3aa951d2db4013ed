/** `template.document`: an opaque text that a client stores with each version of a deployment. */
import type { ReplicaTemplate } from "./spec.ts";
import { reloadedOwnConfigs } from "../storage/own-config.ts";
import { setLayoutOf } from "../storage/config-set.ts";

export const templateDocumentBytesMax = 512 * 1024;
export const missingLengthMax = 1024;

export interface VersionDocument {
  readonly version: number;
  readonly templateHash: string;
  readonly document: string;
}

/** Also removes `missing`, which no replica needs either. */
export function withoutDocument(template: ReplicaTemplate): ReplicaTemplate {
  const { document, missing, ...rest } = template;
  return (document ?? missing) === undefined ? template : rest;
}

/** Templates are immutable, and every list and status update needs their digests. */
const digests = new WeakMap<ReplicaTemplate, string>();

export function documentDigestOf(template: ReplicaTemplate): string | undefined {
  if (template.document === undefined) return undefined;
  const digest = digests.get(template) ?? checksum(template.document);
  digests.set(template, digest);
  return digest;
}

const unhashedDigests = new WeakMap<ReplicaTemplate, string>();

/** Returns a digest of the declared parts that the template hash omits: `document`, `missing`, sets and reloaded own configs. */
export function unhashedDigestOf(template: ReplicaTemplate): string | undefined {
  const known = unhashedDigests.get(template);
  if (known !== undefined) return known;
  const contents = reloadedOwnConfigs(template).map(({ content, binary }) => [checksum(content), binary]);
  const layout = setLayoutOf(template);
  if (layout !== "") contents.push([layout]);
  if (contents.length === 0 && template.missing === undefined) return documentDigestOf(template);
  const digest = checksum(JSON.stringify([documentDigestOf(template), contents, template.missing]));
  unhashedDigests.set(template, digest);
  return digest;
}

/**
 * Returns 16 hex digits that detect a change. Cores have no SHA-256, and this hash is not cryptographic.
 * Raft members compare the result with log entries, so the function must never change.
 */
export function checksum(text: string): string {
  let low = 0x811c9dc5;
  let high = text.length;
  for (let at = 0; at < text.length; at++) {
    low = Math.imul(low ^ text.charCodeAt(at), 0x9e3779b1);
    high = Math.imul(high ^ (high >>> 15) ^ low, 0x85ebca6b);
    low ^= high >>> 13;
  }
  return [high, low].map((half) => (half >>> 0).toString(16).padStart(8, "0")).join("");
}

/** Returns the time that a request with this template may take longer, enough for a link of 4 Mbit/s. */
export function documentTransferMs({ document = "" }: ReplicaTemplate): number {
  return Math.floor(document.length / 500);
}
