/**
 * Chooses the default port for an ingress host: if neither the host nor the deployment specifies a TCP port,
 * the image's exposed port is used.
 */
import { claimsOfSpec, hostItemsOf, lacksPort, withHosts } from "../../model/ingress/claims.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { portsOf } from "../../model/deployment/template.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { loadedImagesOf, loadsOfTag } from "../../client/queries/loaded-images.ts";
import { canonicalReference } from "../../model/images/image-name.ts";
import { pinFor, pinnedReference } from "../../model/images/pin.ts";
import type { ApplyOptions } from "../kind.ts";
import type { Note } from "../note.ts";
import { loadedDigest } from "./moved-tags.ts";

export interface PortsFromImage {
  readonly spec: DeploymentSpec;
  readonly notes: readonly Note[];
}

export interface ImagePortOptions extends Pick<ApplyOptions, "built"> {
  /** For a plan: the canonical names of the images that the apply will build first. */
  readonly unbuilt?: readonly string[];
  /**
   * True for hosts from Traefik labels. The lowest of several exposed ports is then used, as in Traefik, and
   * a missing port is a warning instead of an error.
   */
  readonly isFromTraefik?: boolean;
  /**
   * Keeps each host's current port, even if the image tag now points to a different image. Set when the
   * manifest files have not changed.
   */
  readonly keepsPort?: boolean;
}

/**
 * Returns the spec with a port set for each host. Throws `invalid-spec` if a port is needed and the image
 * does not expose exactly one TCP port.
 */
export async function withImagePort(
  client: MusterClient,
  spec: DeploymentSpec,
  { isFromTraefik = false, keepsPort = false, built, unbuilt = [] }: ImagePortOptions = {},
): Promise<PortsFromImage> {
  const items = hostItemsOf(spec);
  const lacking = items.find(lacksPort);
  if (lacking === undefined || portsOf(spec.template).some(({ protocol }) => protocol === "tcp"))
    return { spec, notes: [] };
  const host = String(lacking["host"]);
  const isUnbuilt = spec.template.containers.some(({ image }) => unbuilt.includes(canonicalReference(image)));
  const kept = keepsPort || isUnbuilt ? await declaredPort(client, spec, host) : undefined;
  if (kept === undefined && isUnbuilt)
    return {
      spec,
      notes: [{ kind: "host-port", reason: `${host} gets its port from the image, after the build` }],
    };
  const exposed =
    kept ??
    (await exposedPorts(client, spec, built).catch(async (error: unknown) => {
      if (!(error instanceof ProblemError)) throw error;
      return (await declaredPort(client, spec, host)) ?? error;
    }));
  const [port, second] = exposed instanceof ProblemError ? [] : exposed;
  if (port !== undefined && (second === undefined || isFromTraefik)) {
    const resolved = withHosts(
      spec,
      items.map((item) => (lacksPort(item) ? { ...item, port } : item)),
    );
    const reason = `${host} gets the port ${port}, the lowest that the image exposes`;
    return { spec: resolved, notes: second === undefined ? [] : [{ kind: "host-port", reason }] };
  }
  const cause =
    exposed instanceof ProblemError
      ? `the image's ports cannot be read: ${exposed.problem.message}`
      : `the image exposes ${port === undefined ? "no TCP port" : `the ports ${exposed.join(", ")}`}`;
  if (isFromTraefik) {
    const reason = `${host} is not routed: its router has no port, and ${cause}; add the label loadbalancer.server.port`;
    return { spec, notes: [{ kind: "host-port", reason }] };
  }
  throw new ProblemError({
    code: "invalid-spec",
    message: `${deploymentName(spec)}: ${host} needs a port: the deployment does not specify a port, and ${cause}`,
    next: `set the port that the container listens on, as in {host: ${host}, port: ${port ?? 80}}`,
  });
}

/** Returns the TCP ports of the containers' images, in ascending order. */
async function exposedPorts(
  client: MusterClient,
  spec: DeploymentSpec,
  built: ApplyOptions["built"],
): Promise<readonly number[]> {
  const loaded = await loadedImagesOf(client);
  const view = loaded.length === 0 ? undefined : await client.inspect(spec).catch(ignoreRefusal);
  // A loaded tag alone would mean its newest build, which this deployment may not run.
  const references = spec.template.containers.map(({ image }) => {
    if (loadsOfTag(loaded, image, spec.namespace).length === 0) return image;
    const digest =
      built?.get(canonicalReference(image)) ??
      loadedDigest(loaded, image, spec, view) ??
      pinFor(view?.pins, image)?.digest;
    return digest === undefined ? image : pinnedReference({ image, digest });
  });
  const responses = await Promise.all(
    references.map((reference) => client.imagePorts(reference, spec.namespace)),
  );
  const ports = responses
    .flatMap((response) => response.exposedPorts)
    .map((text) => Number(/^(\d{1,5})(?:\/tcp)?$/i.exec(text)?.[1]))
    .filter((port) => port >= 1 && port <= 65_535);
  return [...new Set(ports)].toSorted((a, b) => a - b);
}

/**
 * Returns the host's port in the running deployment, provided that the image names are unchanged. Used as a
 * fallback, so that an unreachable registry does not stop an apply.
 */
async function declaredPort(
  client: MusterClient,
  spec: DeploymentSpec,
  host: string,
): Promise<readonly number[] | undefined> {
  const view = await client.inspect(spec).catch(ignoreRefusal);
  const imagesOf = ({ template }: DeploymentSpec): string =>
    template.containers.map(({ image }) => image).join();
  if (view?.status !== "active" || imagesOf(view.spec) !== imagesOf(spec)) return undefined;
  const ports = claimsOfSpec(view.spec).flatMap(({ site }) =>
    site.host === host && "port" in site ? site.port : [],
  );
  return new Set(ports).size === 1 ? ports.slice(0, 1) : undefined;
}
