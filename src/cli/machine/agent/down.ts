import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { livesWithArgument, waitForExit } from "../../../linux/processes.ts";
import { ProblemError, ignoreRefusal } from "../../../model/problems/problem.ts";
import type { DownView, ExpiringLease, NodeView } from "../../../model/views.ts";
import { hasIdentity } from "../../../node/data-directory.ts";
import { AgentUnreachable } from "../../../client/failures.ts";
import { storesNeeding, formatStores } from "../../../client/queries/store-quorum.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { connect, dataDirectoryOf, show, type AgentFlags, type Program } from "../../root.ts";
import { isShuttingDown } from "../systemd/halt-unit.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { announceLoss } from "../../terminal/confirm.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { noteSnapshots } from "../nodes/snapshots-note.ts";
import { isHolderName, formatName } from "../../../format/volume-names.ts";

const exitTimeoutMs = 10_000;

export function registerDown(program: Program, context: CliContext): void {
  program
    .command("down")
    .option("--keep", "stop only the agent; the containers keep running, and the next agent adopts them")
    .option(
      "--halt",
      "prepare for shutdown: hand work over, stop the containers and the agent, but remain a member of the fleet",
    )
    .option("--at-shutdown", "with --halt: do nothing unless systemd is shutting the machine down")
    .option(
      "--force",
      "leave even if deployments lose their quorum and can no longer be changed, or lose their only current copy",
    )
    .option("--forget", "leave permanently, and remove the fleet's keys from this machine")
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const kept = options.keep === true;
      const isToForget = options.forget === true;
      if (kept && isToForget)
        throw usageFailure(
          "--keep and --forget cannot be used together: --keep stays in the fleet, and --forget leaves it",
        );
      if (options.halt === true) {
        if (kept || isToForget || options.force === true)
          throw usageFailure(
            "--halt cannot be used with --keep, --force or --forget: it stops the containers, and the machine stays in the fleet",
            "remove --keep, --force and --forget",
          );
        if (options.atShutdown !== true || (await isShuttingDown())) await halt(context, flags);
        return;
      }
      if (options.atShutdown === true) throw usageFailure("--at-shutdown requires --halt");
      const directory = dataDirectoryOf(flags, context);
      const client = connect(flags, context);
      const responses = await Promise.all([client.status(), client.nodes({ scope: "view" })]).catch(
        (error: unknown) => {
          if (isToForget && error instanceof AgentUnreachable && hasIdentity(directory)) return undefined;
          throw error;
        },
      );
      if (responses === undefined) {
        await forgetStoppedAgent(directory);
        await show(context, flags, { forgotten: directory }, () => forgottenText(directory));
        return;
      }
      const [{ name, id, pid }, nodes] = responses;
      const untilExited = exitWaiter(context, pid);
      if (isToForget) await checkKeys(directory, { name, id });
      // If another machine is up, the agent has itself replaced as a voter of the key-value stores, or
      // refuses to leave. If no other machine is up, the CLI checks which stores depend on this machine.
      const isAlone = !kept && nodes.every(({ self, status }) => self || status !== "alive");
      const stores = isAlone ? await storesNeeding(client, name) : [];
      if (stores.length > 0 && isToForget && options.force !== true) throw lastCopyError(name, stores);
      if (isAlone && isToForget) await noteLostSpecs(context, client, flags);
      if (!kept) await noteSnapshots(client, context, { id, name });
      const result = await client.down(kept, options.force === true).catch((error: unknown): DownView => {
        // The agent responded a moment ago, so a closed connection means that the agent has exited.
        if (error instanceof AgentUnreachable) return {};
        throw error;
      });
      await untilExited();
      if (isToForget) await forget(directory);
      const forgotten = isToForget ? { forgotten: directory } : {};
      await show(context, flags, { node: id, name, kept, ...result, ...forgotten }, () => {
        if (kept) return `the agent of ${name} has stopped; its containers keep running\n`;
        return `${name} has left the fleet\n${isToForget ? forgottenText(directory) : ""}`;
      });
      if (result.leases !== undefined) await context.console.writeError(leasesNote(result.leases));
      if (kept) return;
      if (stores.length > 0 && !isToForget)
        await context.console.writeError(
          `note: no other machine took over ${formatStores(stores)}; the newest values are on this disk\n`,
        );
      if (isNoPeerAlive(nodes))
        await context.console.writeError(
          `note: no other machine could be notified; the others will show ${name} as dead instead of left\n`,
        );
      if (!isToForget)
        await context.console.writeError(
          "note: the fleet's keys stay on this machine, and muster up makes it a member again; muster down --forget removes them\n",
        );
    });
}

function leasesNote(leases: readonly ExpiringLease[]): string {
  const names = [...new Set(leases.map(({ deployment }) => deployment))]
    .map((name) => (isHolderName(name) ? `the users of ${formatName(name)}` : name))
    .join(", ");
  const seconds = Math.floor(Math.min(...leases.map(({ stopsInMs }) => stopsInMs)) / 1_000);
  return `note: start the agent within ${seconds} s, or replicas of ${names} stop, because their leases run out\n`;
}

/** `--forget` deletes the machine's Raft logs, which no other machine can take over now. */
async function noteLostSpecs(
  { console }: CliContext,
  client: MusterClient,
  flags: { readonly json?: true },
): Promise<void> {
  const names = ((await client.deployments(undefined).catch(ignoreRefusal)) ?? []).map(deploymentName);
  if (names.length === 0) return;
  await announceLoss(console, flags, [
    `no other machine is up, so --forget may delete the last copy of the specs and histories of ${names.join(", ")}`,
  ]);
}

async function halt(context: CliContext, flags: AgentFlags & { readonly json?: true }): Promise<void> {
  const client = connect(flags, context);
  const { id, name, pid } = await client.status();
  const untilExited = exitWaiter(context, pid);
  await client.halt().catch((error: unknown) => {
    if (!(error instanceof AgentUnreachable)) throw error;
  });
  await untilExited();
  const text = `the agent of ${name} has stopped its containers and exited; the next agent starts them again\n`;
  await show(context, flags, { node: id, name, halted: true }, () => text);
}

/**
 * Returns a function that waits for a local agent's process to exit. The agent responds before it exits, and
 * meanwhile `muster up` would fail and `systemctl start` would do nothing.
 */
function exitWaiter({ remote }: CliContext, pid: number): () => Promise<void> {
  const isVisible = remote === undefined && process.getuid?.() === 0 && livesWithArgument(pid, "up");
  return async () => {
    if (isVisible) await waitForExit(pid, exitTimeoutMs);
  };
}

function lastCopyError(machine: string, stores: readonly string[]): ProblemError {
  return new ProblemError({
    code: "conflict",
    message: `${machine} has not left the fleet: no other machine is up to take over ${formatStores(stores)}, and --forget would delete the stored values`,
    next: "start another machine, or save the values with muster backup; use --force to leave anyway",
  });
}

/** Returns whether the fleet has other nodes but none of them is alive to be notified. */
function isNoPeerAlive(nodes: readonly NodeView[]): boolean {
  const others = nodes.filter(({ self, status }) => !self && status !== "left");
  return others.length > 0 && others.every(({ status }) => status !== "alive");
}

function forgottenText(directory: string): string {
  return `the fleet's keys were removed from ${directory}, and so were the containers' logs; volumes and images were kept\n`;
}

/** Throws unless the data directory belongs to the agent on the socket. */
async function checkKeys(
  directory: string,
  { name, id }: { readonly name: string; readonly id: string },
): Promise<void> {
  const { loadIdentity } = await import("../../../node/identity/identity.ts");
  if ((await loadIdentity(directory))?.id === id) return;
  throw usageFailure(
    `the keys of ${name} are not in ${directory}`,
    "specify the agent's data directory with --data-dir; nothing was changed",
  );
}

async function forget(directory: string): Promise<void> {
  const { forgetMembership } = await import("../../../node/compose.ts");
  await forgetMembership(directory);
}

/**
 * Removes the fleet's keys from the data directory of a stopped agent. Throws if containers remain, because
 * nothing would track the containers afterwards.
 */
async function forgetStoppedAgent(directory: string): Promise<void> {
  const entriesOf = (path: string): readonly string[] =>
    existsSync(join(directory, path))
      ? readdirSync(join(directory, path)).map((name) => join(path, name))
      : [];
  const left = ["containers", "processes", ...entriesOf("runtimes")].flatMap((root) =>
    entriesOf(join(root, "containers")),
  );
  if (left.length > 0)
    throw new ProblemError({
      code: "conflict",
      message: `cannot forget the fleet: the agent is not running, and containers remain in the data directory ${directory}`,
      next: "run muster up, and then muster down --forget",
    });
  await forget(directory);
}
