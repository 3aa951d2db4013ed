/** The texts of resource warnings. */
import { manualCommand } from "../model/problems/advice-text.ts";
import { configStoreName } from "../model/storage/config.ts";
import { objectNameOf } from "../model/cohort/conflict.ts";
import type { ResourceSymptom } from "../model/problems/deployment-problem.ts";
import type { CgroupFeature } from "../model/usage/cgroup-features.ts";
import type { ResourceWarning } from "../model/usage/warnings.ts";
import { sanitize } from "../model/sanitize.ts";
import { shellWord } from "./shell-quote.ts";
import { formatReplicaOn } from "./volume-names.ts";

export interface NodeWarningText {
  /** Two or three words for a table cell. */
  readonly brief: string;
  readonly what: string;
  readonly next: string;
}

export function formatNodeWarning(nodeName: string, { kind, subject }: ResourceWarning): NodeWarningText {
  const disk = `the disk of ${nodeName}${subject === undefined ? "" : ` (${subject} directory)`}`;
  const next = `muster stats -A shows the replicas on ${nodeName}; limit or move the busiest, or add a machine`;
  const hasImages = subject === undefined || subject === "images";
  const free = hasImages
    ? `run muster image prune on ${nodeName}, delete other files there, or enlarge the disk`
    : formatFreeDisk(nodeName);
  const clock = `the clock of ${nodeName} is ${subject?.replace(/ahead$/, "ahead of")}`;
  switch (kind) {
    case "space":
      return { brief: "disk nearly full", what: `${disk} is nearly full`, next: free };
    case "inodes":
      return { brief: "few inodes", what: `${disk} is nearly out of inodes`, next: free };
    case "cpu":
      return { brief: "CPU saturated", what: `${nodeName} is saturated: processes wait for a CPU`, next };
    case "memory":
      return { brief: "low memory", what: `${nodeName} is short of memory`, next };
    case "io":
      return { brief: "I/O saturated", what: `${nodeName} is saturated: processes wait for a disk`, next };
    case "clock":
      return {
        brief: `clock ${subject ?? "not set"}`,
        what:
          subject === undefined
            ? `the clock of ${nodeName} is not set: it shows a date before 2020`
            : `${clock} the other machines`,
        next: `check the date on ${nodeName}, and run a time daemon such as chrony there`,
      };
    case "clock-mismatch":
      return {
        brief: "clocks differ",
        what: `${clock} another machine, and no majority shows which is right`,
        next: "check the date on each machine, and run a time daemon such as chrony there",
      };
    case "diverged-copy":
      return {
        brief: "diverged copy",
        what: `${nodeName} has a copy of a replicated volume with writes that the replica lacks`,
        next: `muster volume ls shows the copy as "diverged" or "differs"; see "Choose a copy" in ${manualCommand("guides/repair-volumes")}`,
      };
    case "discarded-change":
      return {
        brief: "conflict",
        what: `${nodeName} reports a conflict: a change of ${formatDiscarded(subject)} was discarded`,
        next: `repeat the change if you need it (the agent's log there has details); then an operator runs muster nodes --dismiss-conflict ${subject === undefined ? "NAMESPACE/NAME" : shellWord(objectNameOf(subject))}`,
      };
    case "packet-loss":
      return {
        brief: subject === undefined ? "packet loss" : `packet loss to ${subject}`,
        what:
          subject === undefined
            ? `${nodeName} loses packets on its links to the other machines`
            : `the link from ${nodeName} to ${subject} loses packets`,
        next: `muster net shows the loss; check the network interface, cable and switch port of ${subject === undefined ? nodeName : "both machines"}`,
      };
    case "no-path":
      return {
        brief: subject === undefined ? "no path" : `no path to ${subject}`,
        what: `replicas on ${nodeName} cannot reach those on ${subject ?? "any other machine"}`,
        next: "muster net shows which UDP port to open, or where to install WireGuard",
      };
    case "unencrypted":
      return {
        brief: "unencrypted",
        what: `replica traffic from ${nodeName} to ${subject} is still unencrypted, as it was before the upgrade`,
        next: `follow "Encrypt an upgraded fleet" in ${manualCommand("reference/network-requirements")}, or accept it with --encryption off on ${nodeName}`,
      };
    case "missing-cgroup":
      return formatMissingCgroup(nodeName, subject ?? "");
    default:
      return { brief: kind, what: `${nodeName} has the warning "${kind}"`, next: "" };
  }
}

/** Returns a line for each warning of the node, with its remedy. */
export function formatNodeWarningLines(node: {
  readonly name: string;
  readonly warnings?: readonly ResourceWarning[];
}): readonly string[] {
  return (node.warnings ?? [])
    .map((one) => formatNodeWarning(node.name, one))
    .map(({ what, next }) => `warning: ${sanitize(next === "" ? what : `${what}; ${next}`)}\n`);
}

export function formatMissingCgroup(nodeName: string, feature: string): NodeWarningText {
  const brief = feature === "cpu-quota" ? "no CPU bandwidth control" : `no ${feature} controller`;
  const { effect, next } = cgroupTexts.get(feature) ?? { effect: "its limits are not enforced", next: "" };
  return { brief, what: `the kernel of ${nodeName} has ${brief}, so ${effect}`, next };
}

const cgroupTexts: ReadonlyMap<string, { readonly effect: string; readonly next: string }> = new Map(
  Object.entries({
    memory: {
      effect: "memory limits are not enforced and memory use is unknown",
      next: "add cgroup_enable=memory to the kernel's command line (Raspberry Pi OS: /boot/firmware/cmdline.txt), and reboot",
    },
    cpu: {
      effect: "CPU limits and shares are not enforced",
      next: "boot a kernel with CONFIG_FAIR_GROUP_SCHED, and without cgroup_disable=cpu",
    },
    "cpu-quota": { effect: "CPU limits are not enforced", next: "boot a kernel with CONFIG_CFS_BANDWIDTH" },
    pids: {
      effect: "process limits are not enforced",
      next: "boot a kernel with CONFIG_CGROUP_PIDS, and without cgroup_disable=pids",
    },
  } satisfies Record<CgroupFeature, object>),
);

export function formatFreeDisk(nodeName: string): string {
  return `delete files from that disk of ${nodeName}, or enlarge it`;
}

export function formatResourceSymptom(symptom: ResourceSymptom, subject: string): string {
  const replica = formatReplicaOn(subject, symptom);
  if (symptom.kind === "throttled")
    return `throttled by its CPU limit (${symptom.container === undefined ? "" : `${symptom.container} of `}${replica})`;
  const state = symptom.resource === "inodes" ? "nearly out of inodes" : "nearly full";
  return `${symptom.isNodeDisk ? "the disk of " : ""}volume ${symptom.volume} is ${state} (${replica})`;
}

function formatDiscarded(subject = "a document, a store or a deployment"): string {
  const [, namespace, store] = /^the store (.+)\/(.+)$/.exec(subject) ?? [];
  return store === configStoreName ? `the secrets or configs of the namespace ${namespace}` : subject;
}
