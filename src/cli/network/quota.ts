/** `muster namespace quota`: shows and sets a namespace's resource quota and shows its usage. */
import type { Command } from "@commander-js/extra-typings";
import { formatDuration } from "../../format/duration.ts";
import { siteValues } from "../../model/ingress/site-values.ts";
import type { NamespaceChange, NamespaceView } from "../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { formatAmount, resourceNames, formatUser } from "../../format/quota.ts";
import {
  limitedResources,
  quotaCovering,
  quotaResources,
  quotaWildcardsMax,
  type DeploymentUse,
  type Quota,
  type QuotaResource,
  computeResources,
  noUse,
} from "../../model/quota/quota.ts";
import { parseCpu, parseMemory, parseSize } from "../../manifest/values/quantity.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { parseSelectorArgument } from "../terminal/target.ts";
import { formatUnconfirmed } from "../../format/unconfirmed.ts";

type Bounded = Pick<NamespaceView, "name" | "quota" | "use">;
type Parent = Command<[], {}, ReturnType<Program["opts"]>>;
type Limit = number | "none";

export function registerQuota(namespace: Parent, context: CliContext): void {
  namespace
    .command("quota")
    .description(
      "show or set the total resources that a namespace's deployments may request; omitted limits are unchanged",
    )
    .argument(
      "<name>",
      "the namespace, which needs no deployments yet; or a pattern such as 'pr-*', whose namespaces share the quota",
      flag(parseSelectorArgument),
    )
    .option("--cpu <amount>", "CPU cores, such as 4 or 500m; none removes the limit", flag(orNone(parseCpu)))
    .option("--memory <amount>", "memory, such as 8Gi; none removes the limit", flag(orNone(parseMemory)))
    .option(
      "--replicas <count>",
      "total number of replicas; none removes the limit",
      flag(orNone(parseCount)),
    )
    .option(
      "--storage <amount>",
      "replicated volumes, CSI volumes and snapshots, such as 50Gi; plain volumes do not count; none removes the limit",
      flag(orNone(parseSize)),
    )
    .option(
      "--wildcards <hosts>",
      "comma-separated wildcard hosts that editors may use, such as '*.shop.example.org'; or none",
      flag(parseWildcards),
    )
    .option("--none", "remove the entire quota")
    .action(async (name, { cpu, memory, replicas, storage, wildcards, none }, command) => {
      const flags = command.optsWithGlobals();
      const given = { cpuMillis: cpu, memoryBytes: memory, replicas, storageBytes: storage };
      const isGiven = [...Object.values(given), wildcards].some((limit) => limit !== undefined);
      if (none === true && isGiven)
        throw usageFailure(
          "--none removes all limits, so it cannot be combined with a limit",
          "to remove a single limit, write for example --cpu none",
        );
      const client = connect(flags, context);
      const all = await client.namespacesAndPatterns();
      if (none !== true && !isGiven) {
        const view: Bounded = quotaCovering(all, name) ?? all.find((one) => one.name === name) ?? { name };
        await show(
          context,
          flags,
          view,
          () => `${view.name}: ${formatQuota(view)}\n${formatUsageTable(view)}`,
        );
        return printNotes(context, flags, usageNotes(view));
      }
      const before = none === true ? {} : all.find((view) => view.name === name)?.quota;
      const change = await client.setQuota(name, merged(before, given, wildcards));
      await show(
        context,
        flags,
        change,
        () => `${name}: ${formatQuota(change)}${change.changed ? "" : ", unchanged"}\n`,
      );
      const { name: shared = name } = quotaCovering(all, name) ?? {};
      const sharedNotes = shared === name ? [] : [`${name} still shares the quota of ${shared}`];
      await printNotes(context, flags, [
        ...sharedNotes,
        ...usageNotes(change),
        ...unreachableNotes(change),
        ...(change.notes ?? []),
      ]);
    });
}

function orNone(parse: (text: string) => Outcome<number, string>): (text: string) => Outcome<Limit, string> {
  return (text) => (text === "none" ? ok("none") : parse(text));
}

function parseCount(text: string): Outcome<number, string> {
  return /^\d{1,9}$/.test(text)
    ? ok(Number(text))
    : refused("is not a number of replicas such as 20, or none");
}

function parseWildcards(text: string): Outcome<readonly string[], string> {
  const hosts = new Set<string>();
  for (const typed of text === "none" ? [] : text.split(",")) {
    const host = siteValues.host(typed);
    if (!host.ok || !host.value.startsWith("*"))
      return refused("is not a list of wildcards such as *.a.example.org,*.b.example.org, or none");
    hosts.add(host.value);
  }
  return hosts.size > quotaWildcardsMax
    ? refused(`has more than ${quotaWildcardsMax} wildcards`)
    : ok([...hosts].toSorted());
}

function merged(
  before: Quota = {},
  given: Readonly<Record<QuotaResource, Limit | undefined>>,
  wildcards: readonly string[] = before.wildcards ?? [],
): Quota {
  const quota: { [Resource in QuotaResource]?: number } = {};
  for (const resource of quotaResources) {
    const limit = given[resource] ?? before[resource] ?? "none";
    if (limit !== "none") quota[resource] = limit;
  }
  return wildcards.length === 0 ? quota : { ...quota, wildcards };
}

/**
 * Formats usage against the quota, such as `1500m of 4`. A `+` means that real usage may be higher. Returns
 * undefined if the resource has no limit.
 */
export function formatUsageOfQuota({ quota, use }: Bounded, resource: QuotaResource): string | undefined {
  const limit = quota?.[resource];
  if (limit === undefined || use === undefined) return undefined;
  const unreachable = use.unreachable ?? (resource === "storageBytes" ? use.storageUnreachable : undefined);
  const isMore = unreachable !== undefined || use.deployments.some((one) => isUnlimited(one, resource));
  return `${formatAmount(resource, use[resource] ?? 0)}${isMore ? "+" : ""} of ${formatAmount(resource, limit)}`;
}

function isUnlimited(
  { unlimited = [], unsizedVolumes = 0, replicas }: DeploymentUse,
  resource: QuotaResource,
): boolean {
  if (resource === "storageBytes") return unsizedVolumes > 0;
  return replicas > 0 && unlimited.some((one) => one === resource);
}

function formatQuota(view: Bounded): string {
  const shares = quotaResources.flatMap((resource) => {
    const share = formatUsageOfQuota(view, resource);
    return share === undefined ? [] : [`${resourceNames[resource]} ${share}`];
  });
  const wildcards = view.quota?.wildcards?.map((host) => `wildcard host ${host}`) ?? [];
  return [...shares, ...wildcards].join(", ") || "no quota";
}

/** Returns the columns for these namespaces. Storage is counted only under a limit. */
export function shownResources(views: readonly Bounded[]): readonly QuotaResource[] {
  if (views.some(({ quota }) => quota?.storageBytes !== undefined)) return quotaResources;
  return views.some(({ quota }) => quota !== undefined) ? computeResources : [];
}

function formatUsageTable(view: Bounded): string {
  const { deployments = [], snapshotBytes = 0 } = view.use ?? {};
  const rows =
    snapshotBytes === 0
      ? deployments
      : [...deployments, { ...noUse("(snapshots)"), storageBytes: snapshotBytes }];
  if (rows.length === 0) return "";
  const resources = shownResources([view]);
  const cell = (one: DeploymentUse, resource: QuotaResource): string =>
    isUnlimited(one, resource) && one[resource] === 0
      ? "no limit"
      : `${formatAmount(resource, one[resource] ?? 0)}${isUnlimited(one, resource) ? "+" : ""}`;
  return formatTable(
    ["DEPLOYMENT", ...resources.map((resource) => resourceNames[resource].toUpperCase())],
    rows.map((one) => [formatUser(one.name), ...resources.map((resource) => cell(one, resource))]),
  );
}

function usageNotes({ name, quota = {}, use }: Bounded): readonly string[] {
  if (use === undefined) return [];
  const above = quotaResources.filter((resource) => (use[resource] ?? 0) > (quota[resource] ?? Infinity));
  const unlimited = use.deployments.filter((one) =>
    limitedResources.some((resource) => quota[resource] !== undefined && isUnlimited(one, resource)),
  );
  return [
    above.length > 0 &&
      `${name} is above its quota of ${above.map((one) => resourceNames[one]).join(" and ")}: everything keeps running, but changes that need more are rejected`,
    unlimited.length > 0 &&
      `these deployments have containers without a limit, so they may use more than is counted and cannot be scaled up: ${unlimited.map((one) => one.name).join(", ")}`,
    use.unreachable !== undefined &&
      `usage may be higher than shown, and changes that need more are rejected, while ${use.unreachable.join(", ")} cannot be reached`,
    use.storageUnreachable !== undefined &&
      `storage may be higher than shown, and changes that need more storage are rejected, while ${use.storageUnreachable.join(", ")} cannot be reached`,
  ].filter((note) => note !== false);
}

function unreachableNotes({ withinMs, ...change }: NamespaceChange): readonly string[] {
  const unconfirmed = formatUnconfirmed(change);
  if (unconfirmed === "") return [];
  return [
    `could not notify ${unconfirmed}; a machine applies the change within ${formatDuration(withinMs)} after it is back`,
  ];
}

async function printNotes(
  { console }: CliContext,
  flags: { readonly json?: true },
  notes: readonly string[],
): Promise<void> {
  if (flags.json !== true) for (const note of notes) await console.writeError(`note: ${note}\n`);
}
