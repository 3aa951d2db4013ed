/** Checks of a settled fleet. Each check returns a line for each problem. */
import type { DiagnosedDeployment } from "../../../src/model/problems/diagnosis.ts";
import { notYet, waitFor } from "../../wait-for.ts";
import type { Fleet } from "../fleet.ts";
import { labOf } from "../replicated-lab.ts";
import { commOf, members, processesOn } from "./machines.ts";

type Listing = readonly DiagnosedDeployment[];
type Check = (listing: Listing, fleet: Fleet) => readonly string[] | Promise<readonly string[]>;

const isVolume = (name: string): boolean => name.startsWith("volume--");

/**
 * Waits until no backup runs and a check finds no problem in a machine's listing, and returns that listing. The
 * listing has the output of `muster ps`, and the deployments that mount shared volumes.
 */
export function untilNone(check: Check, fleet: Fleet, machine = "n1"): Promise<Listing> {
  return waitFor(`${machine} has no ${check.name}`, async () => {
    const { code, out, errors } = await fleet.on(machine, "ps", "-A", "--json");
    if (code !== 0) return notYet(errors);
    const all = await fleet.client(machine).deployments(undefined);
    const listing: Listing = [...JSON.parse(out), ...all.filter(({ name }) => isVolume(name))];
    if (listing.some(({ name }) => name.startsWith("backup-run-"))) return notYet("a backup runs");
    const problems = await check(listing, fleet);
    return problems.length === 0 ? listing : notYet(problems.join("\n"));
  });
}

export function unhealthyDeployments(listing: Listing): readonly string[] {
  return listing
    .filter(({ troubles, freshness }) => troubles.length > 0 || freshness.source !== "steward")
    .map(({ name, troubles, freshness }) => `${name}, from ${freshness.source}: ${JSON.stringify(troubles)}`);
}

/** Exactly one machine must export each deployment's series, with the values of the listing. */
export async function wrongMetrics(listing: Listing, fleet: Fleet): Promise<readonly string[]> {
  const scrape = async (machine: string): Promise<string> =>
    (await fetch("http://agent/metrics", { unix: labOf(fleet).socketOf(machine) })).text();
  const text = (await Promise.all(members.map(scrape))).join("\n");
  const exported = text.match(/^muster_(deployment_((desired|running)_replicas|well)|member_dead)\{.*/gm);
  const listed = listing.flatMap(({ namespace, name, desired, running }) =>
    Object.entries({
      ...(isVolume(name) ? {} : { desired_replicas: desired, running_replicas: running }),
      well: 1,
    }).map(
      ([metric, value]) =>
        `muster_deployment_${metric}{namespace="${namespace}",deployment="${name.replace("--", ":")}"} ${value}`,
    ),
  );
  return differences(listed, exported ?? []);
}

/** Compares the cgroups that have processes with the listed containers. A sleeping replica has a created container. */
export function strayContainers(listing: Listing, fleet: Fleet): readonly string[] {
  const listed = listing.flatMap(({ name, replicas }) =>
    replicas.flatMap(({ nodeName, replica, containers }) =>
      containers.filter(({ phase }) => phase === "running").map(() => `${nodeName} ${name}-${replica}`),
    ),
  );
  const running = members.flatMap((machine) =>
    [...labOf(fleet).containersOf(machine).keys()].map(
      (id) => `${machine} ${id.replace(/-[0-9a-f]{16}-.*/, "")}`,
    ),
  );
  return differences(listed, running);
}

/** Compares the processes outside containers with those that a machine's containers and copies need. */
export function strayProcesses(listing: Listing, fleet: Fleet): readonly string[] {
  const replicas = listing.flatMap((one) => one.replicas);
  const copies = listing.flatMap((one) => one.copies ?? []).flatMap((slot) => slot.copies);
  return members.flatMap((machine) => {
    const own = copies.filter(({ nodeName }) => nodeName === machine);
    const primaries = own.filter(({ isPrimary }) => isPrimary).length;
    const containers = labOf(fleet).containersOf(machine);
    const inContainers = new Set([...containers.values()].flat());
    const limits: Readonly<Record<string, number>> = {
      // The lab's init process is a shell with one `sleep`.
      sh: 1 + replicas.filter(({ nodeName, sleep }) => nodeName === machine && sleep !== undefined).length,
      sleep: 2,
      muster: 1,
      "muster-guard": 1,
      "wireguard-go": 1,
      conmon: containers.size,
      "qemu-storage-da": own.length,
      nbdfuse: primaries,
      socat: 2 * primaries,
    };
    const names = processesOn(fleet, machine)
      .filter((pid) => !inContainers.has(pid))
      .flatMap((pid) => commOf(pid) ?? []);
    return [...Map.groupBy(names, String)]
      .filter(([name, { length }]) => length > (limits[name] ?? 0))
      .map(
        ([name, { length }]) => `${machine} ${name}: expected at most ${limits[name] ?? 0}, found ${length}`,
      );
  });
}

/** Compares two multisets. */
function differences(expected: readonly string[], found: readonly string[]): readonly string[] {
  return [...new Set([...expected, ...found])].flatMap((item) => {
    const [wanted, actual] = [expected, found].map((list) => list.filter((one) => one === item).length);
    return wanted === actual ? [] : [`${item}: expected ${wanted}, found ${actual}`];
  });
}
