/** The implementation of `muster node upgrade`. */
import { requireRole } from "../../../../applying/deployments/permission-check.ts";
import { CommandFailure } from "../../../../client/failures.ts";
import { refuseOutdatedFleet } from "../../../../client/queries/outdated-fleet.ts";
import { withoutControlChars } from "../../../../model/sanitize.ts";
import { shortList } from "../../../../model/short-list.ts";
import { connect, show, type AgentFlags } from "../../../root.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { parseDestination } from "../add/arguments.ts";
import { Fleet } from "./fleet.ts";
import { upgradeMachine, type UpgradedNode } from "./machine-upgrade.ts";
import type { Machine } from "./machine.ts";
import { checkMachines } from "./preflight.ts";
import { openSource } from "./source.ts";
import { SshMachine } from "./ssh-machine.ts";
import { withVolumeNames } from "../../../../format/volume-names.ts";
import { waitOptions } from "../../../deployments/wait-with-progress.ts";

interface UpgradeFlags extends AgentFlags {
  readonly json?: true;
  readonly binary: readonly string[];
  readonly package: readonly string[];
  readonly reboot?: true;
  readonly force?: true;
  readonly timeout: number;
}

export async function upgradeNodes(
  words: readonly string[],
  flags: UpgradeFlags,
  context: CliContext,
): Promise<void> {
  const hosts = words.map(parseDestination);
  await using source = await openSource(flags.binary, flags.package, context);
  const client = connect(flags, context);
  await requireRole(client, "operator", "an upgrade");
  await refuseOutdatedFleet(client);
  const { interrupted } = context.console;
  const isQuiet = flags.json === true;
  const machines = hosts.map(
    (host) => new SshMachine(host, { context, source, timeoutMs: flags.timeout, isQuiet }),
  );
  const upgraded: UpgradedNode[] = [];
  let isComplete = false;
  try {
    for await (const node of upgradeAll(
      machines,
      new Fleet(client, waitOptions(context, flags.timeout)),
      flags,
      context,
    )) {
      upgraded.push(node);
      if (!isQuiet) await show(context, flags, node, formatUpgraded);
    }
    isComplete = true;
  } catch (error) {
    if (!interrupted.aborted) throw error;
    throw new CommandFailure({
      code: "interrupted",
      message: `interrupted after ${upgraded.length} of ${hosts.length} machines; an installation or a reboot that has begun continues`,
      next: "run the command again to finish",
    });
  } finally {
    await Promise.all(machines.map((machine) => machine.close(isComplete)));
    if (isQuiet) await show(context, flags, upgraded, () => "");
  }
}

/** Yields each node after its upgrade. */
async function* upgradeAll(
  machines: readonly Machine[],
  fleet: Fleet,
  flags: UpgradeFlags,
  { console }: CliContext,
): AsyncGenerator<UpgradedNode> {
  const print = async (line: string): Promise<void> => {
    if (flags.json !== true) await console.writeError(withoutControlChars(`${withVolumeNames(line)}\n`));
  };
  const settings = { reboots: flags.reboot === true, isForced: flags.force === true };
  // A computer without a boot ID is no machine of the fleet.
  const ownBootId = await Bun.file("/proc/sys/kernel/random/boot_id")
    .text()
    .then(
      (id) => id.trim(),
      () => "none",
    );
  await print("checking the machines and the fleet");
  const checked = await checkMachines(machines, await fleet.read(), {
    ...settings,
    ownBootId,
    network: () => fleet.network(),
  });
  const measured = await fleet.measure();
  // The problems that an interrupted run has caused must not pass as old ones.
  const recorded = settings.isForced ? undefined : checked[0]?.found.record?.baseline;
  const baseline = { ...measured.baseline, ...recorded };
  if (recorded === undefined && measured.problems.length > 0)
    await print(
      `warning: the upgrade does not wait for these existing problems: ${shortList(measured.problems, 10)}`,
    );
  const resumed = checked.filter(({ isUnfinished }) => isUnfinished).map(({ node }) => node.id);
  for (const [index, one] of checked.entries()) {
    await one.machine.report(`machine ${index + 1} of ${checked.length}`);
    yield upgradeMachine(one, { ...settings, fleet, baseline, resumed, signal: console.interrupted });
  }
  const members = (await fleet.read()).nodes.filter(({ status }) => status !== "left");
  const version = members.find(({ id }) => id === checked[0]?.node.id)?.version;
  const others = members.filter((node) => node.version !== version).map(({ name }) => name);
  if (others.length > 0) await print(`note: these machines run another version: ${shortList(others, 10)}`);
}

function formatUpgraded({ name, from, to, result, rebooted }: UpgradedNode): string {
  const change = result === "upgraded" ? `went from ${from} to ${to}` : `already runs ${to}`;
  return `${name} ${change}${rebooted ? ", and has rebooted" : ""}\n`;
}
