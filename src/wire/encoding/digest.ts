/** Hash-based identifiers. */
import { assert } from "../../model/assert.ts";
import { canonicalJson } from "../../model/canonical-json.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { documentPrefix } from "../../model/storage/document.ts";
import { hashedOwnConfigs } from "../../model/storage/own-config.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import type { SharedVolume } from "../../model/scheduling/offers.ts";

const idHexDigits = 32;

/** SHA-256 in 64 lower-case hex digits; text is hashed as UTF-8. */
export function sha256Hex(data: Uint8Array | string): string {
  return new Bun.CryptoHasher("sha256").update(data).digest("hex");
}

/** The id of the node that owns a raw, 32-byte Ed25519 public key. */
export function nodeIdOf(publicKeyRaw: Uint8Array): NodeId {
  assert(publicKeyRaw.byteLength === 32, "a raw Ed25519 public key has 32 bytes");
  return sha256Hex(publicKeyRaw).slice(0, idHexDigits);
}

export function deploymentIdOf(namespace: string, name: string): DeploymentId {
  return sha256Hex(`${namespace}\0${name}`).slice(0, idHexDigits);
}

/** Returns the name of a document's cohort. A document's own name can be too long for a cohort. */
export function documentCohortName(name: string): string {
  return documentPrefix + sha256Hex(name).slice(0, idHexDigits);
}

/** Returns the id of a volume that the deployments of a namespace share, such as `shop/data`. */
export function volumeIdOf(volume: SharedVolume): DeploymentId {
  return sha256Hex(`volume\0${volume}`).slice(0, idHexDigits);
}

/**
 * Returns the SHA-256 of a replica template's canonical JSON as 64 hex digits, so field order does not
 * matter. The embedded config contents (`configs`) are excluded, so that a manifest has the same hash as the
 * template deployed from it. `document` is excluded, so that changing it replaces no replica.
 */
export function templateHashOf(template: ReplicaTemplate): string {
  return sha256Hex(hashedTextOf(template));
}

export function hashedTextOf(template: ReplicaTemplate): string {
  return canonicalJson({
    ...template,
    configs: undefined,
    ownConfigs: hashedOwnConfigs(template),
    configSets: undefined,
    document: undefined,
    missing: undefined,
    reach: template.reach?.length === 0 ? undefined : template.reach,
  });
}

/**
 * Returns the numeric ID of a Muster namespace, which identifies a connection's source in packets between
 * nodes. The ID ranges from 1 to 65535, because the packet field has 16 bits. Two namespaces with the same ID
 * could reach each other, so a new namespace whose ID is taken gets another one (`networkIdOf`).
 */
export function namespaceNumberOf(namespace: string): number {
  return (Number.parseInt(namespaceKeyOf(namespace).slice(0, 8), 16) % 65_535) + 1;
}

/**
 * Returns the key of the directory record that lists a namespace's contents. For the empty name, returns the
 * key of the record that lists all namespaces.
 */
export function namespaceKeyOf(namespace: string): string {
  return sha256Hex(`namespace\0${namespace}`).slice(0, idHexDigits);
}

/** Returns the deployment id for `NAMESPACE/NAME`. */
export function idOfName(deployment: string): DeploymentId {
  const [namespace = "", name = ""] = deployment.split("/");
  return deploymentIdOf(namespace, name);
}

/** Returns the ID of an alias's address. No deployment has this ID, because no name contains a space. */
export function aliasIdOf(namespace: string, alias: string): string {
  return deploymentIdOf(namespace, `alias ${alias}`);
}
