/**
 * Records from "Kubernetes DNS-Based Service Discovery" that do not refer to a deployment: the schema version
 * (section 2.2) and pod address names (section 2.6).
 */
import { isIPv4 } from "node:net";
import type { DnsRecord } from "../../wire/network/dns-message.ts";

const version = "1.1.0";
const versionSeconds = 28_800;

export function kubernetesRecord(name: string, written: string): DnsRecord | undefined {
  if (name === "dns-version.cluster.local")
    return { type: "TXT", name: written, ttl: versionSeconds, data: version };
  const address = /^([\d-]+)\.[a-z0-9-]+\.pod\.cluster\.local$/.exec(name)?.[1]?.replaceAll("-", ".");
  if (address === undefined || !isIPv4(address)) return undefined;
  return { type: "A", name: written, ttl: versionSeconds, data: address };
}

/**
 * Returns whether the name is `pod.cluster.local` or `NAMESPACE.pod.cluster.local`, the parents of pod
 * address names.
 */
export function isKubernetesBranch(name: string): boolean {
  return /^(?:[a-z0-9-]+\.)?pod\.cluster\.local$/.test(name);
}
