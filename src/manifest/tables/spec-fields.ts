/** The three tables together: what holds for a whole spec. */
import type { ContainerTemplate, DeploymentSpec, ReplicaTemplate } from "../../model/spec.ts";
import { prerequisitesOf, writtenPrerequisites } from "../order.ts";
import { hostsApart, hostsInPrograms } from "../schemas/hosts-schema.ts";
import { canonicalPlace } from "../place.ts";
import { containerFields } from "./container-fields.ts";
import { deploymentFields, type DeploymentFields } from "./deployment-fields.ts";
import { canonicalFields, inOrder, rowsOf, writtenFields, type Row, type WrittenFields } from "./field.ts";
import { replicaFields } from "./replica-fields.ts";
import { followsLoad, keepingNumber } from "../../model/scale.ts";

export const deploymentRows = rowsOf(deploymentFields);
export const replicaRows = rowsOf(replicaFields);
export const containerRows = rowsOf(containerFields);

/** All that may stand at the top of a manifest with one container. */
export const allRows: readonly Row[] = [...deploymentRows, ...replicaRows, ...containerRows];

/** One writing for each meaning, so that equal templates have equal hashes. */
export function canonicalTemplate(template: ReplicaTemplate): ReplicaTemplate {
  const canonical = (container: ContainerTemplate) => canonicalFields(containerFields, container);
  return {
    ...canonicalFields(replicaFields, template),
    initContainers: template.initContainers.map(canonical),
    containers: template.containers.map(canonical),
  };
}

/** The same for a spec, in which other deployments get their full names. */
export function canonicalSpec(
  given: DeploymentFields & Pick<DeploymentSpec, "namespace" | "template">,
): DeploymentSpec {
  const { after = {}, place = {}, ...spec } = canonicalFields(deploymentFields, hostsInPrograms(given));
  return {
    ...keepingNumber(undefined, spec),
    template: canonicalTemplate(spec.template),
    ...prerequisitesOf(after, spec.namespace),
    ...canonicalPlace(place, spec.namespace),
  };
}

/** A resolved spec written as a manifest again, every field in its one long form: `parseManifests` gives the same spec. */
export function writtenSpec(spec: DeploymentSpec): WrittenFields {
  const { template } = spec;
  return {
    ...writtenFields(deploymentFields, hostsApart({ ...spec, after: writtenPrerequisites(spec) })),
    ...(followsLoad(spec) ? { replicas: undefined } : {}),
    ...writtenFields(replicaFields, template),
    // The tries say it.
    ...(spec.job === undefined ? {} : { restart: undefined }),
    initContainers: template.initContainers.map((container) => {
      const { ports: _ports, probes: _probes, ...rest } = writtenContainer(container);
      return rest;
    }),
    containers: template.containers.map(writtenContainer),
  };
}

/** People keep written manifests and compare them, so these fields keep their places. A field that is not named follows them. */
const writtenOrder =
  `image pull entrypoint command env workingDir user resources ulimits privileged allSystemCalls groups
  devices ports probes preStop sidecar stopSignal capabilities readOnlyRoot allowNewPrivileges userNamespace init stdin tty`.split(
    /\s+/,
  );

export function writtenContainer(container: ContainerTemplate): WrittenFields {
  const fields = Object.entries(writtenFields(containerFields, container));
  return { name: container.name, ...Object.fromEntries(inOrder(fields, writtenOrder, ([name]) => name)) };
}
