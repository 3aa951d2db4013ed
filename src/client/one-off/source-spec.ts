/** The settings that a one-off run copies from its source deployment, for `run --from` and for hooks. */
import { deploymentName, type ContainerTemplate, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { boundPathsOf, keepsData, localVolumeMountsOf } from "../../model/deployment/template.ts";
import { runNameOf } from "../../model/deployment/run-name.ts";
import { constraintParts } from "../../model/scheduling/constraints.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isGuest } from "../../model/storage/guest.ts";
import type { Place } from "../../model/scheduling/place.ts";

export function randomRunName(stem: string): string {
  return runNameOf(stem, crypto.randomUUID());
}

/** Returns the spec of a run of `chosen`, which is a container of `view`. The run has a random name. */
export function oneOffFrom(
  view: DeploymentView,
  chosen: ContainerTemplate,
  replica?: number,
): DeploymentSpec {
  const {
    initContainers: _init,
    containers: _containers,
    restartLimit: _limit,
    warm: _warm,
    subdomain: _subdomain,
    floatingIp: _floatingIp,
    copies: _copies,
    writeThrough: _writeThrough,
    csi: _csi,
    timeLimitMs: _timeLimitMs,
    ...shared
  } = view.spec.template;
  const { postStart: _postStart, preStop: _preStop, startsBefore: _startsBefore, ...program } = chosen;
  const { sidecar: _sidecar, stdin: _stdin, terminal: _terminal, ...kept } = program;
  // Omit the content of secret files. The agent copies the content from the source deployment and encrypts
  // it for the one-off run.
  const files = chosen.files.map(({ content, ...file }) =>
    file.secret === true || content === undefined ? file : { ...file, content },
  );
  const slot = replica ?? firstSlotOf(view);
  const template = {
    ...shared,
    labels: {},
    restart: "never",
    oneOff: { from: shared.oneOff?.from ?? view.name, replica: slot },
    initContainers: [],
    containers: [{ ...kept, ports: [], probes: {}, files }],
  } as const;
  const needsSourceNode =
    replica !== undefined || boundPathsOf(template).length + localVolumeMountsOf(template).length > 0;
  const place = placeOf(view, {
    hasVolumes: keepsData(template) || isGuest(template),
    node: needsSourceNode
      ? [...(view.homes ?? []), ...view.replicas].find((one) => one.replica === slot)?.node
      : undefined,
  });
  const privacy = view.spec.private === true ? { private: true as const } : {};
  return {
    namespace: view.namespace,
    name: randomRunName(view.name),
    replicas: 1,
    template,
    place,
    ...privacy,
  };
}

/** Returns the slot whose data a run uses by default. An update may have left slot 0 unused. */
function firstSlotOf({ replicas, homes = [] }: DeploymentView): number {
  const used = homes.filter((home) => replicas.some(({ replica }) => replica === home.replica));
  return (used[0] ?? homes[0])?.replica ?? 0;
}

/**
 * Returns the placement rules of the one-off run. A run that mounts volumes (`hasVolumes`) is placed on the node
 * that has the volumes. Otherwise `node`, if given, is required. Otherwise a node that runs the source
 * deployment is preferred, because that node has the image.
 */
function placeOf(
  source: DeploymentView,
  { hasVolumes, node }: { readonly hasVolumes: boolean; readonly node: string | undefined },
): Place {
  const { on = [], tolerate = [] } = source.spec.place ?? {};
  if (hasVolumes) return { tolerate };
  if (node !== undefined) return { on: [`node=${node}`], tolerate };
  const name = deploymentName(source);
  return { on: on.filter((one) => constraintParts(one)?.value !== name), prefer: [`runs=${name}`], tolerate };
}
