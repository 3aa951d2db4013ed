/** The implementation of `muster node add`. Hosts are added one at a time, because ssh may prompt for each. */
import { AgentUnreachable, CommandFailure, Interrupted } from "../../../../client/failures.ts";
import type { Host } from "../../../../client/ssh/host.ts";
import { shortId } from "../../../../model/ids.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import { isHttps } from "../../../remote/any-host.ts";
import { warnIfOverridden } from "../../../remote/context.ts";
import { contextHostsMax } from "../../../remote/contexts-file.ts";
import { destinationOf, type Destination } from "../../../remote/destination.ts";
import { show, type AgentFlags } from "../../../root.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { SeveralFailures, usageFailure } from "../../../terminal/failure.ts";
import type { UpFlags } from "../../agent/remote-up-flags.ts";
import { parseArguments } from "./arguments.ts";
import { findBinaries } from "./binary.ts";
import { FleetConnection } from "./fleet-connection.ts";
import { joinMachine, type AddedNode } from "./join-machine.ts";
import { createFleet } from "./new-fleet.ts";
import { withMachine, type AddOptions } from "./prepare-machine.ts";

interface AddFlags extends AgentFlags {
  readonly json?: true;
  readonly newFleet?: true;
  readonly contextName?: string;
  readonly binary: readonly string[];
  readonly installPackages?: true;
}

const resultTexts: Readonly<Record<AddedNode["result"], string>> = {
  created: "is the first member of a new fleet",
  joined: "joined the fleet",
  started: "was already a member, and its agent is running again",
  unchanged: "is already a member",
};

export async function addNodes(
  words: readonly string[],
  flags: AddFlags,
  context: CliContext,
): Promise<void> {
  const { hosts, up } = parseArguments(words, context);
  checkNewFleetFlags(flags, up);
  await using binaries = await findBinaries(flags.binary, context);
  const options: AddOptions = {
    context,
    up,
    binaries,
    installsPackages: flags.installPackages === true,
    isQuiet: flags.json === true,
  };
  let fleet = flags.newFleet === true ? undefined : new FleetConnection(flags, context, context.remote);
  await fleet?.checkAccess();
  const added: AddedNode[] = [];
  const joined: Host[] = [];
  const failures: unknown[] = [];
  const record = async (node: AddedNode): Promise<void> => {
    added.push(node);
    if (flags.json !== true)
      await show(
        context,
        flags,
        node,
        () => `${node.name} (${shortId(node.id)}) ${resultTexts[node.result]}\n`,
      );
  };
  for (const host of hosts) {
    const existing = fleet;
    try {
      if (existing === undefined) {
        const { contextName = "fleet", json } = flags;
        await record(await createFleet(host, contextName, options));
        await warnIfOverridden(context, flags);
        fleet = new FleetConnection({ context: contextName, ...omitUndefined({ json }) }, context);
        await fleet.checkAccess();
      } else {
        const node = await withMachine(host, options, (machine) => joinMachine(machine, existing, options));
        await record(node);
        if (node.result === "joined") joined.push(host);
      }
    } catch (error) {
      const errors = error instanceof SeveralFailures ? error.failures : [error];
      failures.push(...errors.map((one) => (isInterruption(one, context) ? interruptedAt(host.url) : one)));
      if (existing === undefined || context.console.interrupted.aborted) break;
    }
  }
  if (flags.newFleet === true) await fleet?.close();
  if (flags.json === true) await show(context, flags, added, () => "");
  else if (joined.length > 0) {
    const chosen = flags.newFleet === true ? { context: flags.contextName ?? "fleet" } : flags;
    await context.console.writeError(singleHostNote(destinationOf(chosen, context.env), joined));
  }
  if (failures.length > 0) throw new SeveralFailures(failures);
}

/** Returns a note if the context stops working with its only machine, and otherwise an empty string. */
export function singleHostNote({ context, hosts }: Destination, joined: readonly Host[]): string {
  const [only, another] = hosts;
  if (context === undefined || only === undefined || another !== undefined || isHttps(only)) return "";
  const urls = [...new Set([only, ...joined].map(({ url }) => url))].slice(0, contextHostsMax);
  if (urls.length === 1) return "";
  const words = urls.map((url) => (url.includes("[") ? `'${url}'` : url)).join(" ");
  return `note: the context ${context} has only ${only.url}; to keep working while that machine is down, run: muster context add ${context} ${words} --force\n`;
}

function checkNewFleetFlags(flags: AddFlags, up: UpFlags): void {
  if (flags.newFleet !== true) {
    if (flags.contextName !== undefined)
      throw usageFailure("--context-name requires --new-fleet", "select an existing fleet with --context");
  } else if (
    (flags.host ?? flags.context ?? flags.socket ?? flags.dataDir ?? up.values.get("--join")) !== undefined
  )
    throw usageFailure(
      "--new-fleet cannot be used with --host, --context, --socket, --data-dir or --join, which select an existing fleet",
      "name the new context with --context-name, and put the agent's --data-dir after --",
    );
}

/** Ctrl-C also kills ssh, and the broken connection may be noticed before the signal. */
function isInterruption(error: unknown, { console }: CliContext): boolean {
  return error instanceof Interrupted || (error instanceof AgentUnreachable && console.interrupted.aborted);
}

function interruptedAt(url: string): CommandFailure {
  return new CommandFailure({
    code: "interrupted",
    message: `interrupted while adding ${url}`,
    next: "run the command again to finish",
  });
}
