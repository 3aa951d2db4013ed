/** The main loop of the machines add-on, and its ports on top of the agent's API. */
import { withLock, type HeldLock } from "../../client/locks/with-lock.ts";
import { runHook } from "../../client/one-off/hook.ts";
import { progressOf } from "../../client/one-off/progress.ts";
import { ProblemReporter } from "../../client/problem-reporter.ts";
import { cloudConfig } from "../../client/provisioning/cloud-init.ts";
import { sleep } from "../../client/sleep.ts";
import { poll } from "../../client/waiting/wait.ts";
import { defined } from "../../model/assert.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { errorMessage } from "../../model/error-message.ts";
import { editorOf } from "../../model/permissions/earlier-holders.ts";
import { isFinished } from "../../model/storage/snapshot.ts";
import type { RunContext } from "../addon.ts";
import { nodesWithoutData } from "./capacity.ts";
import { Reconciler, type Ports } from "./reconciler.ts";
import { redactedOutput } from "./redact.ts";
import { readState, stateKey, type Settings } from "./state.ts";

const hookTimeoutMs = 300_000;

export async function runMachines(running: RunContext, settings: Settings): Promise<void> {
  const { client, self, signal, log } = running;
  const reporter = new ProblemReporter(client, { signal, log });
  const intervalMs = Math.min(10_000, settings.upAfterMs / 2);
  let failures = 0;
  const failed = (error: unknown): false => {
    const message = `cannot manage machines: ${errorMessage(error)}`;
    if (failures === 0 && !signal.aborted) log(message);
    // A single failure is normal during a leader election.
    if (++failures >= 3) reporter.report([{ id: "api", message }]);
    return false;
  };
  while (!signal.aborted) {
    await withLock(client.stores, { store: self, lock: "reconciler" }, { signal }, async (held) => {
      await finishEarlierRuns(running, held.signal);
      const reconciler = new Reconciler(portsOf(running, settings, held), settings);
      while (!held.signal.aborted) {
        const hasActed = await reconciler.step().then((result) => {
          failures = 0;
          if (!held.signal.aborted) reporter.report(reconciler.problems);
          return result;
        }, failed);
        await sleep(hasActed ? 200 : intervalMs, held.signal);
      }
    }).catch(failed);
    await sleep(intervalMs, signal);
  }
}

/** A hook outlives a killed add-on. Waits for such runs, so that `list` sees their result, and deletes them. */
async function finishEarlierRuns({ client, self }: RunContext, signal: AbortSignal): Promise<void> {
  for (const run of (await client.deployments(self.namespace)).filter(isKnown)) {
    const isOwn = run.name.startsWith(`${self.name}-hook-`) && run.spec.template.oneOff !== undefined;
    if (!isOwn || run.status !== "active") continue;
    await poll({ name: run.name, lacks: "", next: "" }, { timeoutMs: hookTimeoutMs, signal }, async () => {
      const { replica, state } = await progressOf(client, run, { hasBegun: true });
      return { done: replica?.phase === "running" ? undefined : true, state };
    }).catch(() => signal.throwIfAborted());
    await client.delete(run).catch(() => undefined);
  }
}

async function mayHaveSnapshots(client: RunContext["client"], node: string): Promise<boolean> {
  const { snapshots, operations, unreachable } = await client.snapshots.list({ node });
  return snapshots.length + unreachable.length > 0 || !operations.every(isFinished);
}

export function portsOf(
  { client, self, log }: Pick<RunContext, "client" | "self" | "log">,
  settings: Settings,
  held: HeldLock,
): Ports {
  const { signal } = held;
  const suffix = (): string => crypto.randomUUID().slice(0, 8);
  let version: number | undefined;
  return {
    log,
    // Unlike Date.now, this clock does not step, so a correction neither ends nor prolongs a wait.
    now: () => Math.round(performance.timeOrigin + performance.now()),
    newName: () => `${self.name}-${suffix()}`,
    async load() {
      const stored = await readState(client, self);
      version = stored.version;
      return stored.state;
    },
    async save(state) {
      signal.throwIfAborted();
      const unchanged = version === undefined ? ({ ifAbsent: true } as const) : { ifVersion: version };
      ({ version } = await client.stores.put(self, stateKey, JSON.stringify(state), {
        ...unchanged,
        ifHeld: held,
      }));
    },
    async observe() {
      const fleet = { deployments: await client.deployments(undefined), nodes: await client.nodes() };
      signal.throwIfAborted();
      return fleet;
    },
    async mayHaveData(node) {
      if (await mayHaveSnapshots(client, node)) return true;
      const deployments = (await client.deployments(undefined, { complete: true })).filter(isKnown);
      return !nodesWithoutData(
        await client.allVolumes({ node }),
        await client.promises("fleet", { node }),
        deployments,
        await client.loadedImages(),
      ).includes(node);
    },
    async invite(name) {
      if (editorOf(self.namespace, (await client.access()).access) !== undefined)
        throw new Error(
          `an editor of the namespace ${self.namespace} could read the invite through the hook; see muster access ls`,
        );
      const invite = await client.invite(settings.joinTimeoutMs, true);
      const listed = (await client.invites()).invites.find(
        (one) => one.once && one.expiresAtMs === invite.expiresAtMs,
      );
      const userData = cloudConfig(invite, { ...settings, flags: ["--name", name, ...settings.flags] });
      return { id: defined(listed, "the new invite").id, userData };
    },
    revoke: (invite) => client.revokeInvite(invite),
    setAvailability: (node, availability) => client.setAvailability(node, availability),
    leave: (node) => client.leave(node, { forget: true }),
    // Every call has standard input, because only operators can read the log of such a run.
    async hook(args, input = "") {
      signal.throwIfAborted();
      const call = { args, input, signal, timeoutMs: hookTimeoutMs, name: `${self.name}-hook-${suffix()}` };
      const { exitCode, stdout, stderr } = await runHook(client, settings.hook, call).catch(
        (error: unknown) => {
          // A random name would make each failure a new problem.
          throw new Error(errorMessage(error).replaceAll(call.name, settings.hook.name));
        },
      );
      if (exitCode === 0) return stdout;
      throw new Error(
        `the hook exited with ${exitCode}: ${redactedOutput(`${stdout}\n${stderr}`, input) || "no output"}`,
      );
    },
  };
}
