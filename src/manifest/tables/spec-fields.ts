/** Operations on a whole spec, built from the deployment, replica and container tables. */
import type { ContainerTemplate, DeploymentSpec, ReplicaTemplate } from "../../model/deployment/spec.ts";
import { dependenciesOf, writtenDependencies } from "../schemas/after-schema.ts";
import { extractHosts, hostsInPrograms } from "../schemas/hosts-schema.ts";
import { canonicalPlace } from "../schemas/place-schema.ts";
import { containerFields } from "./container-fields.ts";
import { deploymentFields, type DeploymentFields } from "./deployment-fields.ts";
import { canonicalFields, inOrder, rowsOf, writtenFields, type Row, type WrittenFields } from "./field.ts";
import { replicaFields } from "./replica-fields.ts";
import { withCurrentReplicaCount } from "../../model/deployment/autoscaling.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { hasSingleWriterVolume } from "../../model/storage/csi.ts";
import { canonicalReach, mixedReach, type ReachMaps } from "../schemas/reach-schema.ts";
import { withStatements } from "../schemas/exposure-schema.ts";

export const deploymentRows = rowsOf(deploymentFields);
export const replicaRows = rowsOf(replicaFields);
export const containerRows = rowsOf(containerFields);

/** All fields allowed at the top level of a single-container manifest. */
export const allRows: readonly Row[] = [...deploymentRows, ...replicaRows, ...containerRows];

/** Normalizes a template so that equivalent templates have equal hashes. */
export function canonicalTemplate(template: ReplicaTemplate): ReplicaTemplate {
  const canonical = (container: ContainerTemplate) => canonicalFields(containerFields, container);
  return {
    ...canonicalFields(replicaFields, template),
    initContainers: template.initContainers.map(canonical),
    containers: template.containers.map(canonical),
  };
}

/** Normalizes a spec, and qualifies references to other deployments with their namespace. */
export function canonicalSpec(
  given: Omit<DeploymentFields, "scaling"> &
    ReachMaps &
    Pick<DeploymentSpec, "namespace" | "template" | "scale" | "sleep" | "holder">,
): DeploymentSpec {
  const { aliases: _aliases, aliasMaps: _aliasMaps, allow: _allow, allowPorts: _allowPorts, ...rest } = given;
  const separated = { ...rest, ...canonicalReach(mixedReach(given)) };
  // Keep the order of the keys, which shows in a spec's JSON.
  const keys = Object.keys(given).filter((key) => key in separated);
  const ordered = { ...Object.fromEntries(keys.map((key) => [key, undefined])), ...separated };
  const { after = {}, place = {}, ...spec } = canonicalFields(deploymentFields, hostsInPrograms(ordered));
  return {
    ...withCurrentReplicaCount(undefined, spec),
    template: canonicalTemplate(spec.template),
    ...(spec.template.copies === undefined && !hasSingleWriterVolume(spec.template)
      ? {}
      : { guarantee: "exclusive" }),
    ...dependenciesOf(after, spec.namespace),
    ...canonicalPlace(place, spec.namespace),
  };
}

/**
 * Converts a spec back to a manifest with every field in long form. `parseManifests` returns the same spec
 * for it.
 */
export function writtenSpec(stored: DeploymentSpec): WrittenFields {
  const spec = withStatements(stored);
  const { template } = spec;
  return {
    ...writtenFields(
      deploymentFields,
      extractHosts({ ...spec, ...mixedReach(spec), scaling: spec, after: writtenDependencies(spec) }),
    ),
    ...((spec.scale ?? spec.sleep) !== undefined && !isStopped(spec) ? { replicas: undefined } : {}),
    ...writtenFields(replicaFields, template),
    // A job's restart policy is derived from `job.tries`.
    ...(spec.job === undefined ? {} : { restart: undefined }),
    initContainers: template.initContainers.map((container) => {
      const { ports: _ports, probes: _probes, ...rest } = writtenContainer(container);
      return rest;
    }),
    containers: template.containers.map(writtenContainer),
  };
}

/**
 * The order of a container's fields in an exported manifest. It is fixed, because users store and diff these
 * files. Unlisted fields come last.
 */
const writtenOrder =
  `image pull entrypoint command env workingDir user resources ulimits privileged allSystemCalls groups
  devices ports probes preStop sidecar stopSignal capabilities readOnlyRoot allowNewPrivileges userNamespace init stdin stdinOnce tty`.split(
    /\s+/,
  );

export function writtenContainer(container: ContainerTemplate): WrittenFields {
  const fields = Object.entries(writtenFields(containerFields, container));
  return { name: container.name, ...Object.fromEntries(inOrder(fields, writtenOrder, ([name]) => name)) };
}
