/** Exec sessions in a containerd task. The shim connects the process to three FIFOs that the agent creates. */
import { randomUUID } from "node:crypto";
import { closeSync, constants, openSync, rmSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../linux/run-program.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import { openFifo, type StreamName } from "../daemon/relay.ts";
import { SessionOutput } from "../daemon/session-output.ts";
import { endedSession } from "../failed-exec-session.ts";
import type { MonitoredContainer } from "../monitored/container-kind.ts";
import { SIGKILL } from "../../../linux/processes.ts";
import { mergeStreams } from "../monitored/sessions/exec-process.ts";
import { InputGuard, killGroupCommand } from "../monitored/sessions/input-guard.ts";
import { pipeWriter } from "../monitored/sessions/input-pipe.ts";
import { configText } from "../oci/config/serialize.ts";
import { makeExecDirectory } from "../oci/exec-directory.ts";
import { execProcess } from "../oci/exec.ts";
import { ociMessage, streamFields, type ContainerdClient } from "./client.ts";

interface Task extends MonitoredContainer {
  /** The container's name in containerd. */
  readonly name: string;
  /** True if the shim reports host pids. */
  readonly isVisible: boolean;
}

const endOfTransmission = Uint8Array.of(4);
/** The handler for calls that fail if the process has already exited. */
const ignore = (): void => {};

export async function execInTask(
  client: ContainerdClient,
  task: Task,
  request: ExecRequest,
): Promise<ExecSession> {
  const { tasks } = client;
  const target = { container: task.name, exec: randomUUID() };
  const terminal = request.terminal !== undefined;
  const hasInput = request.hasInput !== false;
  const process = ociMessage("Process", configText(execProcess(task.id, task.paths, request)));
  using setup = new DisposableStack();
  const directory = setup.adopt(makeExecDirectory(), (path) =>
    rmSync(path, { recursive: true, force: true }),
  );
  const readEnds = await createFifos(directory, setup);
  const input = pipeWriter(openFifo(directory, "stdin"));
  setup.defer(() => void input.close().catch(ignore));
  setup.defer(() => void tasks.deleteProcess(target).catch(ignore));
  let pid: number;
  try {
    await tasks.exec({ ...target, process, ...streamFields(directory, { hasInput, terminal }) });
    ({ pid } = await tasks.start(target));
  } catch (error) {
    const failure = client.failure(task.id, "exec", error);
    if (failure instanceof RuntimeError && failure.info.code === "bad-command")
      return endedSession(failure.info.detail, terminal);
    throw failure;
  }
  const guard =
    hasInput && task.isVisible ? new InputGuard(input.writeEnd, killGroupCommand(pid)) : undefined;
  let isOver = false;
  const exitCode = tasks.wait(target, { timeoutMs: 0 }).then(
    ({ code }) => code,
    (error: unknown) => {
      guard?.trigger();
      throw client.failure(task.id, "exec", error);
    },
  );
  const exited = exitCode.catch(ignore).then(() => {
    isOver = true;
    guard?.release();
  });
  const output = new SessionOutput();
  const copy = async (): Promise<void> => {
    const stderr = terminal ? new Blob([]) : Bun.file(readEnds.stderr);
    const streams = { stdout: Bun.file(readEnds.stdout).stream(), stderr: stderr.stream() };
    for await (const chunk of mergeStreams(streams, () => isOver)) await output.push(chunk);
  };
  const resources = setup.move();
  void Promise.allSettled([copy(), exited]).then(() => {
    output.chunks.end();
    resources.dispose();
  });
  const write = async (data: Uint8Array): Promise<void> => {
    if (hasInput && !isOver) await input.write(data);
  };
  return {
    output: output.chunks,
    write,
    closeInput: async () => {
      if (terminal) return write(endOfTransmission);
      await input.close().catch(ignore);
      guard?.release();
      await tasks.closeIO({ ...target, stdin: true }).catch(ignore);
    },
    resize: (columns, rows) => void tasks.resizePty({ ...target, columns, rows }).catch(ignore),
    kill: () => {
      output.discardExcess();
      if (!isOver && guard?.trigger() !== true) tasks.kill({ ...target, signal: SIGKILL }).catch(ignore);
    },
    exitCode,
  };
}

/** Creates the FIFOs and opens each for reading, so that opening a write end does not block. */
async function createFifos(
  directory: string,
  resources: DisposableStack,
): Promise<Record<StreamName, number>> {
  const { exitCode, stderr } = await runProgram([
    "mkfifo",
    ...["stdin", "stdout", "stderr"].map((name) => join(directory, name)),
  ]);
  if (exitCode !== 0) throw new Error(stderr.trim());
  const open = (name: StreamName): number =>
    resources.adopt(openSync(join(directory, name), constants.O_RDONLY | constants.O_NONBLOCK), closeSync);
  return { stdin: open("stdin"), stdout: open("stdout"), stderr: open("stderr") };
}
