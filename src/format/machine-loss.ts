/** Formats what stops if one machine is lost, and the edits that would change it. */
import { manualCommand } from "../model/problems/advice-text.ts";
import type { Edit, MachineLoss, Risk } from "../model/availability/risk.ts";
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { sanitize } from "../model/sanitize.ts";
import { distinct } from "../model/availability/machines.ts";
import { stopsWithout } from "../model/problems/critical-nodes.ts";
import { isGuest } from "../model/storage/guest.ts";
import type { DeploymentView } from "../model/views.ts";
import { joined } from "./counting.ts";

/** Where the user would make an edit. A stored spec does not say whether it came from a Compose file. */
export interface EditSource {
  readonly format: "compose" | "manifest" | "unknown";
  readonly file?: string;
  readonly line?: number;
}

/** Returns undefined if the deployment has no such file, like an add-on or a Kubernetes workload. */
export type SourceOf = (edit: Edit) => EditSource | undefined;

export interface LossAnswer {
  readonly losses: readonly MachineLoss[];
  readonly sourceOf: SourceOf;
}

type Key = Pick<DeploymentSpec, "namespace" | "name">;

const risksMax = 5;
const copyCauses: ReadonlySet<Risk["cause"]> = new Set([
  "one-machine",
  "one-copy",
  "secondary",
  "volumes-apart",
  "quorum",
  "place",
]);

/** Returns the lines for each application. Deployments outside applications are mentioned only with a risk. */
export function formatMachineLoss({ losses, sourceOf }: LossAnswer): string {
  const atRisk = new Set(
    losses.flatMap(({ spec, risks }) =>
      spec.application === undefined &&
      risks.some(({ cause, isPending }) => cause !== "one-machine" && isPending !== true)
        ? spec.namespace
        : [],
    ),
  );
  const applications = [...Map.groupBy(losses, ({ spec }) => applicationOf(spec, atRisk))];
  const named = applications
    .filter(([, [first]]) => first?.spec.application !== undefined)
    .map(([name]) => name);
  if (losses[0]?.risks[0]?.cause === "one-machine")
    return named.length === 0
      ? ""
      : `${withVerb(named, "stops", "stop")} if the fleet's only machine is lost\n`;
  const lines = applications.flatMap(([name, members]) => {
    const risks = riskLines(members.map(withoutPending), sourceOf);
    if (risks.length === 0)
      return named.includes(name) && !members.some(({ isDown }) => isDown)
        ? survivalLine(name, members, sourceOf)
        : [];
    const more = risks.length > risksMax ? [`  and ${risks.length - risksMax} more, which --json lists`] : [];
    return [`if ${name} loses a machine:`, ...risks.slice(0, risksMax).flat(), ...more];
  });
  return lines.map((line) => `${sanitize(line)}\n`).join("");
}

/** Returns the field `machineLoss` of a deployment in the JSON output. */
export function machineLossField(
  { losses, sourceOf }: LossAnswer,
  key: Key,
): { readonly machineLoss?: object } {
  const loss = lossOf(losses, key);
  return loss === undefined ? {} : { machineLoss: jsonOf(loss, sourceOf) };
}

/** Formats the cell STOPS WITHOUT, which covers only deployments with volumes. */
export function formatStopsWithout({ losses }: LossAnswer, view: DeploymentView): string {
  const risks =
    view.copies !== undefined || isGuest(view.spec.template) ? (lossOf(losses, view)?.risks ?? []) : [];
  const own = risks.filter(
    ({ cause, via, isUncertain }) => via === undefined && isUncertain !== true && copyCauses.has(cause),
  );
  return distinct([
    ...stopsWithout(view),
    ...(view.running === 0 ? [] : own.flatMap(({ nodes }) => nodes)),
  ]).join();
}

function lossOf(losses: readonly MachineLoss[], { namespace, name }: Key): MachineLoss | undefined {
  return losses.find(({ spec }) => spec.name === name && spec.namespace === namespace);
}

function jsonOf({ risks, isDown, lease, lacksFloatingIp }: MachineLoss, sourceOf: SourceOf): object {
  const editsOf = (edits: readonly Edit[]): readonly object[] =>
    edits.flatMap((edit) => {
      const source = sourceOf(edit);
      if (source === undefined) return [];
      const { field, namespace, name, volume } = edit;
      const target = volume === undefined ? { name } : { volume };
      return { field, namespace, ...target, ...source, text: formatEdits([edit], sourceOf) };
    });
  return {
    survives: risks.length === 0 && isDown !== true,
    risks: risks.map((risk) => ({
      cause: risk.cause,
      nodes: risk.nodes,
      reason: reasonOf(risk),
      ...omitUndefined({
        isPartial: risk.isPartial,
        isUncertain: risk.isUncertain,
        isPending: risk.isPending,
        via: risk.via && deploymentName(risk.via),
        next: nextOf(risk, sourceOf),
      }),
      edits: editsOf(risk.edits),
    })),
    ...(lease && { lease: { waitMs: lease.waitMs, edits: editsOf(lease.edits) } }),
    ...omitUndefined({ lacksFloatingIp }),
  };
}

/** The namespaces in `atRisk` have lines of their own. */
function applicationOf({ namespace, application }: DeploymentSpec, atRisk: ReadonlySet<string>): string {
  if (application === undefined) return `the namespace ${namespace}`;
  if (application !== namespace) return `${namespace}/${application}`;
  return atRisk.has(namespace) ? `the application ${application}` : application;
}

function withVerb(names: readonly string[], singular: string, plural: string): string {
  return `${joined(names)} ${new Set(names).size === 1 ? singular : plural}`;
}

function withoutPending(loss: MachineLoss): MachineLoss {
  return { ...loss, risks: loss.risks.filter(({ isPending }) => isPending !== true) };
}

function survivalLine(name: string, members: readonly MachineLoss[], sourceOf: SourceOf): string {
  const dns = members.some(({ lacksFloatingIp }) => lacksFloatingIp)
    ? ", if DNS leads to another one (or use muster add floating-ip)"
    : "";
  const line = members.some(({ risks }) => risks.length > 0)
    ? `${name} will survive the loss of any one machine once its images are copied${dns}`
    : `${name} survives the loss of any one machine${dns}`;
  const slow = members.filter(({ lease, spec }) => lease !== undefined && spec.job === undefined);
  if (slow.length === 0) return line;
  const edits = formatEdits(
    slow.flatMap(({ lease }) => lease?.edits ?? []),
    sourceOf,
  );
  const names = slow.map(({ spec }) => spec.name);
  const seconds = Math.round(Math.max(...slow.map(({ lease }) => lease?.waitMs ?? 0)) / 1_000);
  return `${line}; ${withVerb(names, "waits", "wait")} about ${seconds} s for a lease${edits === undefined ? "" : `; for a faster failover, ${edits}`}`;
}

function riskLines(members: readonly MachineLoss[], sourceOf: SourceOf): readonly (readonly string[])[] {
  const all = members.flatMap(({ spec, risks }) => risks.map(({ via, ...risk }) => ({ spec, via, risk })));
  return [...Map.groupBy(all, ({ risk }) => JSON.stringify(risk)).values()].flatMap((same) =>
    same.slice(0, 1).map(({ risk }) => {
      const stopped = same.map(({ spec, via = spec }) =>
        via.namespace === spec.namespace ? via.name : deploymentName(via),
      );
      const dependents = same.map(({ spec }) => spec.name).filter((name) => !stopped.includes(name));
      const needed = dependents.length === 0 ? "" : ` (needed by ${joined(dependents)})`;
      const machine =
        joined(risk.nodes).replace(" and ", " or ") ||
        (new Set(stopped).size > 1 ? "their machine" : "its machine");
      const next = nextOf(risk, sourceOf);
      return [
        `  without ${machine}, ${effectOf(risk, stopped)}${needed}: ${reasonOf(risk)}`,
        ...(next === undefined ? [] : [`    ${next}`]),
      ];
    }),
  );
}

function effectOf({ cause, isPartial, isUncertain }: Risk, names: readonly string[]): string {
  if (isPartial === true)
    return `a replica of ${joined(names)} ${isUncertain === true ? "may stop" : "stops"}`;
  if (isUncertain === true) return `${joined(names)} may stop`;
  if (cause === "address" || cause === "direct-port") return `${joined(names)} may lose an address`;
  return withVerb(names, "stops", "stop");
}

function reasonOf({ cause, objects, detail, ...risk }: Risk): string {
  const isUncertain = risk.isUncertain === true;
  const list = joined(objects);
  const volumesHave = objects.length === 1 ? `the volume ${list} has` : `the volumes ${list} have`;
  return {
    "one-machine": "the fleet has one machine",
    "plain-volume": `${volumesHave} one copy`,
    "host-data": `only that machine has the files in ${list}`,
    "image-data": `only that machine has the files in the image's VOLUME ${list}`,
    "single-writer": `a replica waits until its machine is known to be off, because ${list === "" ? "it must not run twice" : `only one may write to ${list}`}`,
    "one-copy": `${volumesHave} no second current copy`,
    secondary: `${list} has the second copy, but ${isUncertain ? "may be unable to" : "cannot"} take over`,
    "volumes-apart": `${volumesHave} their copies on different machines`,
    quorum: "the other machines would have no quorum",
    place: list === "" ? "no other machine accepts the replicas" : `no other machine matches ${list}`,
    policy: "the node policies of the other machines refuse the replicas",
    affinity: `the replicas must run beside ${list}, which may start on a machine that cannot take them`,
    "anti-affinity": `the replicas cannot share a machine with ${list}, which ${isUncertain ? "may leave" : "leaves"} no other machine`,
    capacity: isUncertain
      ? "the other machines may lack the capacity for all replicas together"
      : "no other machine has enough free capacity",
    preemption: "replicas of higher priority may need the capacity",
    image: `a failover needs the registry, because ${detail}`,
    "no-recovery": `the other machines would have no quorum, and automatic recovery is off on ${list}`,
    "restart-never": "the restart policy allows only one run",
    "bind-mount": `Muster does not copy ${list} to other machines`,
    device: isUncertain ? `the other machines may lack ${list}` : `no other machine has ${list}`,
    "no-fencing": `a failover needs fences: true on the CSI driver ${list}`,
    address: `only that machine has ${list}`,
    "direct-port": `port ${list} is open only on the replica's machine`,
  }[cause];
}

function nextOf({ cause, objects, edits, needs }: Risk, sourceOf: SourceOf): string | undefined {
  const edit = formatEdits(edits, sourceOf);
  const other = (step: string): string => (edit === undefined ? step : `${edit}, or ${step}`);
  switch (cause) {
    case "plain-volume": {
      if (edit === undefined)
        return `keep the data on a network volume, or see ${manualCommand("guides/replicated-volumes")}`;
      return needs === undefined ? edit : `add a third machine, and ${edit}`;
    }
    case "host-data":
      return `move the files into a volume with two copies; ${manualCommand("reference/volumes")} has the steps`;
    case "image-data":
      return `mount a volume with two copies there, or see ${manualCommand("reference/volumes")}`;
    case "single-writer":
      return `for an automatic failover, see ${manualCommand("guides/exclusive")}`;
    case "one-copy":
      return needs && "add a machine with enough disk space, or free that space";
    case "quorum":
      if (needs !== undefined) return "add a third machine, of any size";
      return objects.length === 0 ? undefined : `start ${joined(objects)}, or add a machine`;
    case "secondary":
      return `check the free capacity, labels, taints, node policy and host paths of ${joined(objects)}`;
    case "place":
      return objects.length === 0
        ? "add a machine, or check muster nodes"
        : other("let a second machine match");
    case "one-machine":
    case "anti-affinity":
      return "add a machine";
    case "capacity":
    case "preemption":
      return "add a machine, or lower the reservations";
    case "policy":
      return `change the node policy of a second machine (see ${manualCommand("reference/settings")})`;
    case "affinity":
      return `run ${joined(objects)} on a second machine`;
    case "image":
      return undefined;
    case "no-recovery":
      return "add a machine, or remove --recover-after never";
    case "device":
      return "check that a second machine has the device";
    case "bind-mount":
      return "keep the same files on a second machine, or move them to a volume";
    case "address":
      return other("use a floating IP (muster add floating-ip)");
    case "restart-never":
    case "direct-port":
    case "volumes-apart":
    case "no-fencing":
      return edit;
  }
}

const wording = {
  copies: { verb: "add", compose: "`x-muster-copies: 2`", manifest: "`copies: 2`" },
  failover: { verb: "add", compose: "`x-muster-failover: fast`", manifest: "`failover: fast`" },
  place: { verb: "remove", compose: "`deploy.placement.constraints`", manifest: "`place.on`" },
  restart: { verb: "remove", compose: '`restart: "no"`', manifest: "`restart: never`" },
  address: { verb: "remove", compose: "the address in `ports`", manifest: "the address in `ports`" },
  direct: { verb: "remove", compose: "`mode: host` in `ports`", manifest: "`direct` in `ports`" },
} as const;

/** Formats edits of one field. */
function formatEdits(edits: readonly Edit[], sourceOf: SourceOf): string | undefined {
  const located = edits.flatMap((edit) => {
    const source = sourceOf(edit);
    return source === undefined ? [] : { ...edit, ...source };
  });
  const texts = [...Map.groupBy(located, ({ format }) => format)].map(([format, same]) => {
    const { field = "copies", unshares } = same[0] ?? {};
    const { verb, compose, manifest } = wording[field];
    const targets = joined(
      same.map(({ name, volume, file, line }) => {
        const position = file === undefined || line === undefined ? "" : ` (${file}:${line})`;
        return `${volume === undefined ? name : `the volume ${volume}`}${position}`;
      }),
    );
    const withKey = (key: string): string => `${verb} ${key} ${verb === "add" ? "to" : "from"} ${targets}`;
    const documents = same.flatMap(({ volume, namespace }) =>
      field === "copies" && volume !== undefined
        ? `\`{volume: ${volume}, namespace: ${namespace}, copies: 2}\``
        : [],
    );
    const asDocuments =
      documents.length > 0
        ? `the document${documents.length > 1 ? "s" : ""} ${joined(documents)}`
        : undefined;
    const mayBeExclusive = field === "failover" && same.some(({ volume }) => volume === undefined);
    const removal =
      unshares === true
        ? ", and remove `shared` from its mounts"
        : mayBeExclusive
          ? ", without `guarantee`"
          : "";
    if (format === "manifest")
      return asDocuments === undefined ? withKey(manifest) + removal : `add ${asDocuments}`;
    if (format === "compose" || compose === manifest) return withKey(compose);
    return `${withKey(compose)} (manifest: ${asDocuments ?? manifest}${removal})`;
  });
  return texts.join(", and ") || undefined;
}
