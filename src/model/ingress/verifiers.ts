/** The verifiers of forward authentication, and the rule for which sites may use a verifier. */
import type { DeploymentName } from "../ids.ts";
import { includesPort, isCaller, portsAllowedTo, type Reach } from "../network/reach.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import type { ProgramProblem } from "../problems/reported-problems.ts";
import { hostItemsOf } from "./claims.ts";
import { isMap, siteValues } from "./site-values.ts";
import { namespaceOf, type Claim } from "./owners.ts";
import type { Auth, Site } from "./site.ts";
import type { VerifierFault } from "./status.ts";

export const authOf = (site: Site): Auth | undefined => (site.kind === "web" ? site.auth : undefined);

const unverifiedKey = "no-verifier";

/** The fields that close a converted route without a usable verifier. Every ingress supports the weight 0. */
export const unverifiedFields = { backends: { [unverifiedKey]: 0 } };

const unverifiedFault: VerifierFault = {
  message: "the route asks for authentication, but has no usable verifier",
  next: "the warnings in a plan of the route's file say why; if kubectl or Helm left an Ingress named refused-*, correct the route, then delete that Ingress",
};

export function unverifiedFaultOf(site: Site): VerifierFault | undefined {
  return "backends" in site && site.backends?.[unverifiedKey] === 0 ? unverifiedFault : undefined;
}

/** Returns the problem of a deployment with such closed routes. The problem names the first one. */
export function unverifiedProblemOf(
  spec: Pick<DeploymentSpec, "programs">,
): Required<ProgramProblem> | undefined {
  const item = hostItemsOf(spec).find(
    ({ backends = null }) => isMap(backends) && backends[unverifiedKey] === 0,
  );
  if (item === undefined) return undefined;
  const message = `requests to ${[item["host"], item["path"]].join("")} get 503: ${unverifiedFault.message}`;
  return { ...unverifiedFault, id: unverifiedKey, message };
}

/** A verifier, as one deployment's sites use it. */
export interface VerifierUse {
  /** The deployment that declares the sites. */
  readonly caller: DeploymentName;
  readonly verifier: DeploymentName;
  readonly port: number;
}

export function verifierUseOf({ deployment, site }: Claim): VerifierUse | undefined {
  const auth = authOf(site);
  if (auth === undefined) return undefined;
  return { caller: deployment, verifier: verifierName(auth, namespaceOf(deployment)), port: auth.port };
}

const verifierName = ({ service }: Auth, namespace: string): DeploymentName =>
  service.includes("/") ? service : `${namespace}/${service}`;

/** Returns the verifiers of a deployment's hosts. */
export function verifiersOf(spec: Pick<DeploymentSpec, "namespace" | "programs">): readonly DeploymentName[] {
  const all = hostItemsOf(spec).flatMap((item) => (item["auth"] ? siteValues.auth(item["auth"]) : []));
  return [...new Set(all.flatMap((auth) => (auth.ok ? verifierName(auth.value, spec.namespace) : [])))];
}

/**
 * Returns whether the verifier's access rules admit the caller. The ingress can reach every deployment with hosts,
 * and shows a verifier's responses to clients. Without this check, `auth` would bypass network policy.
 */
export function mayUseVerifier({ caller, verifier, port }: VerifierUse, reach: Reach): boolean {
  return (
    caller === verifier ||
    (namespaceOf(caller) === namespaceOf(verifier) && reach.private !== true) ||
    isCaller(reach.allow ?? [], caller) ||
    includesPort(portsAllowedTo(reach.allowPorts ?? [], [caller]), port, "tcp")
  );
}

/** `missing` means that the verifier does not exist or does not list the ingress in `programs`. */
export type VerifierAccess = "allowed" | "forbidden" | "missing";

/** `reach` is undefined if the ingress has no route to the verifier. */
export function accessOf(use: VerifierUse, reach: Reach | undefined): VerifierAccess {
  return reach === undefined ? "missing" : mayUseVerifier(use, reach) ? "allowed" : "forbidden";
}

export function accessFaultOf(
  { caller, verifier }: VerifierUse,
  access: VerifierAccess,
): VerifierFault | undefined {
  if (access === "allowed") return undefined;
  return access === "forbidden"
    ? {
        message: `the verifier ${verifier} does not allow ${caller}`,
        next: `add "allow: [${caller}]" to the manifest of ${verifier}`,
      }
    : {
        message: `the verifier ${verifier} does not exist, or is not routed by the ingress`,
        next: `deploy ${verifier} with hosts, or with "programs: {entrance: []}" if it needs no host name`,
      };
}
