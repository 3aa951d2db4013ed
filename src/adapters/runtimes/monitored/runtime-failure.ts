/** Converts OCI runtime error output to RuntimeError. */
import { errorMessage } from "../../../model/error-message.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";

/** Matches runc, crun and runsc errors about a missing or unusable executable or working directory. */
const badCommandPattern =
  /exec: "|executable file|chdir to cwd|exec format error|open executable|failed to load |mkdir .* not a directory/i;

/** Matches runc and crun errors about an unknown sysctl or an invalid value for one. */
const badSysctlPattern = /\/proc\/sys\/|sysctl/;

/**
 * Classifies an OCI runtime's error output (`detail`) and returns the RuntimeError. `attempt` is the failed
 * operation, such as "create".
 */
export function describeFailure(id: string, attempt: string, detail: string): RuntimeError {
  const reason = extractMessage(detail);
  const code = badCommandPattern.test(reason)
    ? "bad-command"
    : badSysctlPattern.test(reason)
      ? "bad-spec"
      : "failed";
  return new RuntimeError(`${attempt} ${id}: ${reason}`, {
    code,
    id,
    detail: reason,
  });
}

export function unavailable(program: string, cause: unknown): RuntimeError {
  const reason = errorMessage(cause);
  const detail = `cannot run ${program}: ${reason}`;
  return new RuntimeError(detail, { code: "unavailable", detail }, { cause });
}

/**
 * Extracts the message from the last line of the output, which is the most specific. runc logs `time="..."
 * level=error msg="..."`.
 */
function extractMessage(detail: string): string {
  const line = detail.split("\n").findLast((text) => text.trim() !== "") ?? "";
  const message = /msg="((?:[^"\\]|\\.)*)"/.exec(line)?.[1];
  const reason = message === undefined ? line : message.replaceAll('\\"', '"');
  return reason
    .replace(/^(runc|crun) create failed: /, "")
    .replace(/^unable to start container process: /, "")
    .trim();
}

export function failed(id: string, attempt: string, detail: string): RuntimeError {
  return new RuntimeError(`${attempt} ${id}: ${detail}`, {
    code: "failed",
    id,
    detail,
  });
}

export function badCommand(id: string, detail: string): RuntimeError {
  return new RuntimeError(`create ${id}: ${detail}`, {
    code: "bad-command",
    id,
    detail,
  });
}

/** Returns the error for a spec that this node cannot satisfy. */
export function badSpec(id: string, detail: string): RuntimeError {
  return new RuntimeError(`create ${id}: ${detail}`, {
    code: "bad-spec",
    id,
    detail,
  });
}

export function notRunning(id: string): RuntimeError {
  return new RuntimeError(`container ${id} is not running`, {
    code: "not-running",
    id,
  });
}

export function asRuntimeError(id: string, attempt: string, error: unknown): RuntimeError {
  if (error instanceof RuntimeError) return error;
  const detail = errorMessage(error);
  return new RuntimeError(`${attempt} ${id}: ${detail}`, { code: "failed", id, detail }, { cause: error });
}

/** Runs `work`, and converts its error to a RuntimeError that names the operation. */
export async function attempting<T>(attempt: string, id: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw asRuntimeError(id, attempt, error);
  }
}
