/**
 * The runner for hooks. A hook is a user's stopped deployment, typically with a cloud's CLI and credentials.
 * An add-on calls the hook as a one-off run, like `muster run --from`.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { parseName } from "../../manifest/values/fields.ts";
import type { ExecSession } from "../../model/container/exec.ts";
import { escapeReferences } from "../../model/container/expansion.ts";
import { deploymentName, type DeploymentSpec, type ContainerResources } from "../../model/deployment/spec.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { ProblemError, hasCode } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";
import { CommandFailure } from "../failures.ts";
import type { MusterClient } from "../muster-client.ts";
import { poll } from "../waiting/wait.ts";
import { exitCodeOf, progressOf } from "./progress.ts";
import { oneOffFrom } from "./source-spec.ts";

const outputBytesMax = 1024 * 1024;
const sigkill = 9;

export interface HookCall {
  /** Appended to the hook's `command`. The arguments are stored in the run's spec, so pass no secrets. */
  readonly args: readonly string[];
  /** Standard input, which is stored nowhere. */
  readonly input?: string;
  /** The limit for the whole call, including the image pull. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** The name of the run's deployment, for a caller that must find the run after a crash. Default: random. */
  readonly name?: string;
}

export interface HookResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Parses `NAME` or `NAMESPACE/NAME`. Returns undefined for any other text. */
export function parseHook(text: string, defaultNamespace: string): DeploymentKey | undefined {
  const [name = "", namespace = defaultNamespace, ...rest] = text.trim().split("/").toReversed();
  return rest.length === 0 && parseName(name).ok && parseName(namespace).ok ? { namespace, name } : undefined;
}

/**
 * Runs the hook once, and resolves with its complete output, whatever its exit code. Rejects if the hook
 * cannot start, exceeds a limit or loses its connection, or if `signal` aborts. The hook is then killed, and
 * may have done part of its work. The run's deployment is deleted in every case.
 */
export async function runHook(
  client: MusterClient,
  hook: DeploymentKey,
  call: HookCall,
): Promise<HookResult> {
  const options = { timeoutMs: call.timeoutMs, signal: call.signal, beganMs: performance.now() };
  const name = `the hook ${deploymentName(hook)}`;
  const subject = { name, lacks: "has not finished", next: "try the hook with muster run --from" };
  const [source, { id }] = await Promise.all([client.inspect(hook), client.status()]);
  if (source.status !== "active")
    throw new ProblemError({ code: "not-found", message: `${name} was deleted` });
  const spec = specOf(source, call, id);
  await client.declare(spec, { createOnly: true, pins: source.pins ?? [] });
  let session: ExecSession | undefined;
  try {
    session = await poll(subject, options, async () => {
      const { replica, state } = await progressOf(client, spec, { hasBegun: false });
      if (replica?.phase === "running" || replica?.phase === "completed") {
        const message = `${name} could not be attached to: ${replica.message ?? "it has already started"}`;
        throw new CommandFailure({ code: "failed", message });
      }
      return { done: replica?.phase === "starting" ? await attach(client, spec) : undefined, state };
    });
    const output = exchange(session, call.input, name);
    let hasEnded = false;
    void output.catch(() => undefined).then(() => (hasEnded = true));
    // The exit code comes from the deployment, because a session cannot distinguish a failed start from an exit.
    const ended = await poll(subject, options, async () => {
      const { replica } = await progressOf(client, spec, { hasBegun: true });
      if (hasEnded) await output;
      return { done: hasEnded && replica?.phase === "completed" ? replica : undefined, state: "killed" };
    });
    return { exitCode: exitCodeOf(spec, ended), ...(await output) };
  } finally {
    session?.signal?.(sigkill);
    session?.kill();
    // If this request fails, the run's leader deletes the run after an hour.
    await client.delete(spec).catch(() => undefined);
  }
}

/**
 * Returns the run's spec. The run reserves nothing, so that it fits into a full fleet. The run prefers the
 * caller's node, which is alive and keeps the image between calls.
 */
function specOf(source: DeploymentView, { args, input, name }: HookCall, node: string): DeploymentSpec {
  const spec = oneOffFrom(source, mainContainer(source.spec.template));
  const { configs: _configs, document: _document, ...template } = spec.template;
  const main = mainContainer(template);
  const container = {
    ...main,
    command: [...(main.command ?? []), ...(main.expand === true ? args.map(escapeReferences) : args)],
    resources: withoutReservations(main.resources),
    ...(input === undefined ? {} : { stdin: true as const }),
  };
  return {
    ...spec,
    name: name ?? spec.name,
    place: { ...spec.place, prefer: [`node=${node}`] },
    template: { ...template, containers: [container] },
  };
}

/** Attaches to the run, which starts its process. Returns undefined if the container does not exist yet. */
export async function attach(client: MusterClient, run: DeploymentKey): Promise<ExecSession | undefined> {
  try {
    return await client.attach(run, {}, undefined);
  } catch (error) {
    if (hasCode(error, "conflict")) return undefined;
    throw error;
  }
}

/** Sends the input, and collects the output until the process exits. */
async function exchange(
  session: ExecSession,
  input: string | undefined,
  name: string,
): Promise<Omit<HookResult, "exitCode">> {
  const chunks: Record<"stdout" | "stderr", Uint8Array[]> = { stdout: [], stderr: [] };
  let bytes = 0;
  if (input !== undefined) void session.write(Buffer.from(input)).then(() => session.closeInput());
  try {
    for await (const { stream, data } of session.output) {
      bytes += data.length;
      if (bytes > outputBytesMax) break;
      chunks[stream].push(data);
    }
  } catch {
    throw new CommandFailure({ code: "failed", message: `the connection to ${name} broke while it ran` });
  }
  if (bytes > outputBytesMax)
    throw new CommandFailure({ code: "failed", message: `${name} printed more than 1 MiB` });
  return { stdout: Buffer.concat(chunks.stdout).toString(), stderr: Buffer.concat(chunks.stderr).toString() };
}

function withoutReservations({
  reservedDiskBytes: _disk,
  ...limits
}: ContainerResources): ContainerResources {
  return { ...limits, reservedCpuMillis: 0, reservedMemoryBytes: 0 };
}
