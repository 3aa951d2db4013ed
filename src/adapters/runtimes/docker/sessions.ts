/** Exec and attach sessions over Docker's upgraded connections. */
import type { Socket } from "node:net";
import * as v from "valibot";
import type { ExecRequest, ExecSession, TerminalSize } from "../../../model/container/exec.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { AttachOptions } from "../../../ports/container-runtime.ts";
import { SessionOutput } from "../daemon/session-output.ts";
import { endedSession } from "../failed-exec-session.ts";
import type { MonitoredContainer } from "../monitored/container-kind.ts";
import { livesInCgroup, sendSignal, SIGKILL } from "../../../linux/processes.ts";
import { InputGuard, killGroupCommand } from "../monitored/sessions/input-guard.ts";
import { execProcess } from "../oci/exec.ts";
import type { DockerClient } from "./client.ts";
import { processSchema } from "./container-config.ts";
import { frames } from "./frames.ts";

interface SessionPorts {
  readonly client: DockerClient;
  readonly clock: Clock;
}

/** Docker cannot turn its detach keys off, and the default would delay every Ctrl-P. */
const detachKeys = "ctrl-^,ctrl-@,ctrl-_,ctrl-@,ctrl-]";
const endOfTransmission = Uint8Array.of(4);
const pollMaxMs = 100;
const execSchema = v.object({ Pid: v.number(), ExitCode: v.nullable(v.number()) });
const descriptorSchema = v.object({ _handle: v.object({ fd: v.pipe(v.number(), v.minValue(0)) }) });

/** The standard streams of one process. */
class Streams {
  readonly output = new SessionOutput();
  readonly #socket: Socket;
  readonly #terminal: boolean;
  #guard: InputGuard | undefined;
  /** True if the connection was closed before the end of the output. */
  isBroken = false;

  /** Unless `mayBlock` is true, a slow reader ends the session instead of blocking the process. */
  constructor(socket: Socket, terminal: boolean, mayBlock: boolean) {
    this.#socket = socket;
    this.#terminal = terminal;
    void this.#read(mayBlock);
  }

  async #read(mayBlock: boolean): Promise<void> {
    try {
      for await (const chunk of this.#chunks()) {
        if (this.output.isFull && !mayBlock) return this.close();
        await this.output.push(chunk);
      }
    } catch {
      // Docker resets the connection if the process exits with unread input.
    } finally {
      this.output.chunks.end();
    }
  }

  async *#chunks(): ExecSession["output"] {
    if (this.#terminal) for await (const data of this.#socket) yield { stream: "stdout", data };
    else for await (const batch of frames(this.#socket)) yield* batch;
  }

  /** Kills the process if the session breaks before the end of the input. */
  guardInput(pid: number): void {
    const socket: unknown = this.#socket;
    if (!this.#socket.writableEnded && v.is(descriptorSchema, socket))
      this.#guard = new InputGuard(socket._handle.fd, killGroupCommand(pid));
  }

  releaseGuard(): void {
    this.#guard?.release();
  }

  readonly write = (data: Uint8Array): Promise<void> =>
    new Promise((resolve) => {
      if (this.#socket.writable) this.#socket.write(Uint8Array.from(data), () => resolve());
      else resolve();
    });

  readonly closeInput = async (): Promise<void> => {
    if (this.#terminal) return this.write(endOfTransmission);
    this.#socket.end(() => this.releaseGuard());
  };

  /** Makes the guard kill the process. Returns false if there is no guard. */
  abort(): boolean {
    this.output.discardExcess();
    return this.#guard?.trigger() ?? false;
  }

  close(): void {
    this.isBroken = true;
    this.abort();
    this.#socket.destroy();
  }
}

/** Ignores failures, because the process may not be running. */
async function resize(client: DockerClient, path: string, size: TerminalSize | undefined): Promise<void> {
  if (size !== undefined)
    await client.call("POST", `${path}/resize?w=${size.columns}&h=${size.rows}`).catch(() => undefined);
}

export async function execInDocker(
  { client, clock }: SessionPorts,
  { id, paths, cgroup }: MonitoredContainer,
  containerPath: string,
  request: ExecRequest,
): Promise<ExecSession> {
  const { args, env, cwd, user, terminal } = v.parse(processSchema, execProcess(id, paths, request));
  const hasInput = request.hasInput !== false;
  const console = {
    Tty: terminal,
    ConsoleSize: request.terminal && [request.terminal.rows, request.terminal.columns],
  };
  const body = {
    ...console,
    Cmd: args,
    Env: env,
    WorkingDir: cwd,
    User: `${user.uid}:${user.gid}`,
    DetachKeys: detachKeys,
    AttachStdin: hasInput,
    AttachStdout: true,
    AttachStderr: true,
  };
  const { Id } = await client.json(v.object({ Id: v.string() }), "POST", `${containerPath}/exec`, { body });
  const path = `/exec/${Id}`;
  const streams = new Streams(await client.upgrade(`${path}/start`, console), terminal, true);
  const poll = async (pick: (state: v.InferOutput<typeof execSchema>) => number | null): Promise<number> => {
    try {
      for (let pauseMs = 5; ; pauseMs = Math.min(2 * pauseMs, pollMaxMs)) {
        const value = pick(await client.json(execSchema, "GET", `${path}/json`));
        if (value !== null) return value;
        await pause(clock, pauseMs);
      }
    } catch (error) {
      streams.close();
      throw error;
    }
  };
  const { chunks } = streams.output;
  const pid = await poll(({ Pid, ExitCode }) => (Pid > 0 || ExitCode !== null ? Pid : null));
  if (pid === 0) {
    const reason = Buffer.concat(await Array.fromAsync(chunks, ({ data }) => data)).toString();
    return endedSession(
      reason
        .trim()
        .replace(/^.*container process: /, "")
        .replace(/: unknown$/, ""),
      terminal,
    );
  }
  if (hasInput && livesInCgroup(pid, cgroup)) streams.guardInput(pid);
  const exitCode = chunks.ended.then(() => poll(({ ExitCode }) => ExitCode));
  void exitCode.catch(() => undefined).then(() => streams.releaseGuard());
  await resize(client, path, request.terminal);
  return {
    output: chunks,
    write: streams.write,
    closeInput: streams.closeInput,
    resize: (columns, rows) => void resize(client, path, { columns, rows }),
    kill: () => {
      if (!streams.abort() && livesInCgroup(pid, cgroup)) sendSignal(pid, SIGKILL);
    },
    exitCode,
  };
}

interface Attachment extends AttachOptions {
  readonly path: string;
  readonly config: { readonly Tty: boolean; readonly StdinOnce: boolean };
  /** Resolves to the pid when the program starts, or undefined if it does not. Absent if the program runs. */
  readonly started: Promise<number | undefined> | undefined;
  readonly exitCode: () => Promise<number>;
}

export async function attachInDocker(client: DockerClient, attachment: Attachment): Promise<ExecSession> {
  const { path, config, started, terminal, ownsInput } = attachment;
  const query = `stream=1&stdin=1&stdout=1&stderr=1&detachKeys=${encodeURIComponent(detachKeys)}`;
  const streams = new Streams(
    await client.upgrade(`${path}/attach?${query}`),
    config.Tty,
    started !== undefined,
  );
  let size = terminal;
  if (started === undefined) await resize(client, path, size);
  void started?.then((pid) => {
    if (pid !== undefined && ownsInput === true) streams.guardInput(pid);
    return resize(client, path, size);
  });
  const exitCode = streams.output.chunks.ended.then(() => {
    if (streams.isBroken) throw new Error("the session was closed before the program had exited");
    return attachment.exitCode();
  });
  exitCode.then(
    () => streams.releaseGuard(),
    () => streams.abort(),
  );
  return {
    output: streams.output.chunks,
    write: streams.write,
    // Without `StdinOnce`, Docker would end the output together with the input.
    closeInput: config.Tty || config.StdinOnce ? streams.closeInput : async () => {},
    resize: (columns, rows) => void resize(client, path, (size = { columns, rows })),
    kill: () => streams.close(),
    exitCode,
  };
}
