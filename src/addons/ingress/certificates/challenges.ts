/**
 * Decides which hosts need a certificate from the ingress, and which hosts' HTTP-01 challenges are forwarded
 * to their backends.
 */
import { anyHost } from "../../../model/ingress/site-values.ts";
import { httpsPort, type Site } from "../../../model/ingress/site.ts";
import { namesCovering, type Certified } from "./served.ts";

export const challengePath = "/.well-known/acme-challenge/";

export const nothingCertified: Certified = { uploaded: [], current: [] };

const isForChallenges = (site: Site): boolean => site.kind === "web" && `${site.path}/` === challengePath;

/**
 * Returns the hosts whose TLS connections on port 443 are passed through to the backend without being
 * terminated.
 */
export function passedHosts(sites: readonly Site[]): ReadonlySet<string> {
  return new Set(
    sites.flatMap((site) => (site.kind === "tls" && site.listen === httpsPort ? site.host : [])),
  );
}

/**
 * Returns the hosts whose TLS the ingress terminates. A host whose only route is the ACME challenge path
 * needs no certificate.
 */
export function hostsNeedingCertificates(sites: readonly Site[]): ReadonlySet<string> {
  const passed = passedHosts(sites);
  return new Set(
    sites.flatMap((site) =>
      site.kind === "tls" || site.host === anyHost || isForChallenges(site) || passed.has(site.host)
        ? []
        : site.host,
    ),
  );
}

/**
 * Returns the hosts whose HTTP-01 challenge requests are forwarded to the backend like any other request,
 * because the ingress is not requesting a certificate for them.
 *
 * A backend may run its own ACME client for a host that also needs a certificate in the ingress. In that case
 * the ingress answers the challenges only while its own certificate is missing or due for renewal.
 */
export function hostsForwardingChallenges(sites: readonly Site[], certified: Certified): ReadonlySet<string> {
  const needed = hostsNeedingCertificates(sites);
  const [uploaded, current] = [new Set(certified.uploaded), new Set(certified.current)];
  const isForwarded = (site: Site): boolean => {
    const [host = "", wildcard = ""] = namesCovering(site.host);
    // The default site could otherwise obtain a certificate for any name that points at the fleet.
    if (host === anyHost) return false;
    if (host.startsWith("*.")) return true;
    if (!needed.has(host) || uploaded.has(host) || uploaded.has(wildcard)) return true;
    if (needed.has(wildcard) && current.has(wildcard)) return true;
    return current.has(host) && (site.kind === "tls" || isForChallenges(site));
  };
  return new Set(sites.filter(isForwarded).map(({ host }) => host));
}
