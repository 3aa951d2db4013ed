/** `up --detach`: runs the same command line again in a new session. */
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { shortId } from "../../../model/ids.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { CliContext } from "../../terminal/console.ts";
import { AgentUnreachable, CommandFailure } from "../../../client/failures.ts";
import { agentEnvironment } from "./environment.ts";
import { dataDirectoryOf, show, type AgentFlags } from "../../root.ts";
import { selfCommand } from "../self-command.ts";
import { requireJoined, startupLines } from "../status.ts";

const readyTimeoutMs = 30_000;
/**
 * Readiness timeout with `--restore`: the agent recreates all deployments, possibly thousands, before it
 * responds.
 */
const restoredTimeoutMs = 600_000;
const pollIntervalMs = 5;
/** How much of the log is shown if the agent exits during startup. */
const logTailChars = 2000;

export async function startDetached(
  context: CliContext,
  flags: AgentFlags & { readonly json?: true; readonly invite?: string; readonly restore?: string },
  socketPath: string,
): Promise<void> {
  const logPath = join(dataDirectoryOf(flags, context), "agent.log");
  const log = await open(logPath, "a", 0o600);
  const { size: earlierBytes } = await log.stat();
  const child = Bun.spawn([...selfCommand(), ...detachedArgs(process.argv.slice(2))], {
    detached: true,
    // The log holds one JSON object per line, so the agent's plain-text standard output is discarded.
    stdio: ["ignore", "ignore", log.fd],
    env: {
      ...agentEnvironment,
      ...(flags.invite === undefined ? context.env : withInvite(context.env, flags.invite)),
    },
  });
  await log.close();
  child.unref();
  const client = new MusterClient(socketPath);
  const timeoutMs = flags.restore === undefined ? readyTimeoutMs : restoredTimeoutMs;
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    try {
      const status = await client.status();
      requireJoined(status);
      await show(
        context,
        flags,
        status,
        () =>
          `${status.name} (${shortId(status.id)}) is ready (pid ${status.pid}); its log is ${logPath}\n${startupLines(status)}`,
      );
      return;
    } catch (error) {
      if (!(error instanceof AgentUnreachable)) throw error;
    }
    if (child.exitCode !== null || child.signalCode !== null) {
      const logBytes = await readFile(logPath);
      // If the log is shorter than before, it has been rotated or truncated.
      const output = logBytes.subarray(logBytes.length < earlierBytes ? 0 : earlierBytes).toString();
      throw new CommandFailure({
        code: "internal",
        ...(output === ""
          ? {
              message: `the agent exited during startup and could not write to ${logPath}`,
              next: "check whether that disk is full; run muster up without --detach to see the error",
            }
          : {
              message: `the agent exited during startup:\n${output.slice(-logTailChars).trimEnd()}`,
              next: `see the full log in ${logPath}`,
            }),
      });
    }
    if (performance.now() > deadline)
      throw new CommandFailure({
        code: "timeout",
        message: `the agent (pid ${child.pid}) did not respond within ${timeoutMs / 1000} s`,
        next: `check ${logPath}`,
      });
    await Bun.sleep(pollIntervalMs);
  }
}

/**
 * Returns the arguments for the detached agent. The invite is removed, because every user on the machine can
 * read a running process's command line.
 */
function detachedArgs(args: readonly string[]): readonly string[] {
  return args.filter(
    (word, at) =>
      word !== "--detach" &&
      word !== "--invite" &&
      !word.startsWith("--invite=") &&
      args[at - 1] !== "--invite",
  );
}

function withInvite(env: CliContext["env"], invite: string): CliContext["env"] {
  const { MUSTER_INVITE_FILE: _other, ...rest } = env;
  return { ...rest, MUSTER_INVITE: invite };
}
