/**
 * Exec for the process runtime: runs another program with the main process's cgroup, network namespace and
 * user.
 */
import { rmSync, writeFileSync } from "node:fs";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import { spawnWithPipes, spawnWithTerminal } from "../monitored/sessions/exec-process.ts";
import { killGroupCommand } from "../monitored/sessions/input-guard.ts";
import type { LaunchRequest } from "./launch-request.ts";

export function startExec(
  command: readonly string[],
  file: string,
  request: LaunchRequest,
  exec: ExecRequest,
): ExecSession {
  writeFileSync(file, JSON.stringify(request), { mode: 0o600 });
  const local =
    exec.terminal === undefined
      ? spawnWithPipes(command, exec)
      : spawnWithTerminal(command, exec.terminal, false);
  const guard = local.guardInput(killGroupCommand(local.pid));
  let isOver = false;
  const exitCode = local.exited.finally(() => {
    isOver = true;
    rmSync(file, { force: true });
  });
  return {
    output: local.output,
    write: local.write,
    closeInput: local.closeInput,
    resize: local.resize,
    kill: () => {
      if (!isOver && guard?.trigger() !== true) local.abandon();
    },
    exitCode,
  };
}
