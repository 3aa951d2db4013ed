/** Messages about quotas. */
import { advise, brieflyForEach } from "../model/problems/advice-text.ts";
import type { Problem } from "../model/problems/problem.ts";
import { sumOf, type QuotaResource } from "../model/quota/quota.ts";
import type { Breach } from "../model/quota/verdict.ts";
import { shortList } from "../model/short-list.ts";
import { formatMemory } from "./bytes.ts";
import { formatCpu } from "./cpu.ts";
import { volumeOfHolderName } from "../model/storage/guest-volume.ts";
import { volumePrefix } from "./volume-names.ts";
import { isPattern } from "../model/permissions/namespace-pattern.ts";
import { otherDeployment } from "../model/permissions/redaction.ts";

const namedMax = 3;

/** The resource names that manifests and flags use. */
export const resourceNames: Readonly<Record<QuotaResource, string>> = {
  cpuMillis: "cpu",
  memoryBytes: "memory",
  replicas: "replicas",
  storageBytes: "storage",
};

const memoryUnits = [
  ["Ti", 2 ** 40],
  ["Gi", 2 ** 30],
  ["G", 1e9],
  ["Mi", 2 ** 20],
  ["M", 1e6],
] as const;

/** Formats an amount as a user would type it: `1500m`, `8G`, `512Mi`, `20`. */
export function formatAmount(resource: QuotaResource, amount: number): string {
  if (resource === "replicas" || amount === 0) return `${amount}`;
  if (resource === "cpuMillis") return formatCpu(amount);
  const [unit, size] = memoryUnits.find(([, bytes]) => amount % bytes === 0) ?? [];
  if (size !== undefined) return `${amount / size}${unit}`;
  return amount < 2 ** 20 ? `${amount}` : formatMemory(amount);
}

/** `selector` is the name of the quota: a namespace or a pattern. */
export function overQuotaProblem(selector: string, breaches: readonly Breach[]): Problem {
  const lacking = breaches
    .filter(({ kind }) => kind === "unlimited")
    .map((one) => resourceNames[one.resource]);
  const exceeded = breaches.flatMap(({ kind, resource }) => (kind === "exceeded" ? resource : []));
  const remedies = [
    ...(lacking.length === 0
      ? []
      : [`give each container, init containers too, a limit of ${lacking.join(" and ")}`]),
    ...(breaches.some(({ kind }) => kind === "unsized") ? ["give each CSI volume a size"] : []),
    ...(exceeded.some((resource) => resource !== "storageBytes")
      ? ["request less, or first scale down or delete another deployment"]
      : []),
    ...(exceeded.includes("storageBytes")
      ? ["first remove snapshots or volumes, including those of stopped and deleted deployments"]
      : []),
  ];
  return {
    code: "over-quota",
    message: `${formatQuotaName(selector)} does not allow this change; nothing was changed`,
    places: breaches.map((breach) => ({
      path: resourceNames[breach.resource],
      message: formatBreach(breach),
    })),
    ...advise`${remedies.join("; ")}; ${{ kind: "show-quota", namespace: selector }} shows the usage, and lets an operator change the quota`,
  };
}

function formatBreach(breach: Breach): string {
  const who = someOf(breach.names.map(formatUser));
  if (breach.kind === "unsized") return `${who} would get a CSI volume without a size`;
  if (breach.kind === "unlimited") return `${who} would get more replicas without a limit`;
  const { resource, limit, more, names, held } = breach;
  const format = (amount = 0): string => formatAmount(resource, amount);
  const users = held
    .map((use) => ({ name: formatUser(use.name), amount: use[resource] ?? 0 }))
    .filter(({ amount }) => amount > 0)
    .toSorted((a, b) => b.amount - a.amount || (a.name < b.name ? -1 : 1))
    .map((use) => `${use.name} ${format(use.amount)}`);
  const used =
    users.length === 0 ? "nothing in use" : `${format(sumOf(held)[resource])} in use (${someOf(users)})`;
  return `${who} ${names.length === 1 ? "asks" : "ask"} for ${format(more)} more, with ${used} and a quota of ${format(limit)}`;
}

/** Hides the names of other namespaces in the list of users that `formatBreach` writes. */
export function redactQuotaUsers(text: string, seesNamespace: (namespace: string) => boolean): string {
  return text.replaceAll(/ in use \([^)]*/g, (users) =>
    users.replaceAll(/(?<=[ (])([a-z0-9-]+)\/\S+/g, (user, namespace: string) =>
      seesNamespace(namespace) ? user : otherDeployment,
    ),
  );
}

function formatQuotaName(selector: string): string {
  return `the ${isPattern(selector) ? "shared quota of the namespaces" : "quota of the namespace"} ${selector}`;
}

/** Returns a deployment's name, or `volume:NAME` for the holder of a shared volume. A leading `NAMESPACE/` stays. */
export function formatUser(name: string): string {
  return name.replace(/[^/]+$/, (own) => {
    const volume = volumeOfHolderName(own);
    return volume === undefined ? own : volumePrefix + volume;
  });
}

function someOf(all: readonly string[]): string {
  return shortList(all, namedMax);
}

export function unknownUseProblem(selector: string, machines: readonly string[]): Problem {
  return {
    code: "no-quorum",
    message: `cannot check ${formatQuotaName(selector)}, because ${machines.join(", ")} cannot be reached; nothing was changed`,
    ...advise`run the command on another machine, or retry when the unreachable machines respond; for a machine that is gone for good: ${brieflyForEach("forget-node", machines)}`,
  };
}
