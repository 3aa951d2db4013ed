/** Maps container errors to API problems, identically for every node and every operation. */
import { advise } from "../../model/problems/advice-text.ts";
import { helpsField } from "../../model/problems/advice.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { reasonOf, RuntimeError, type RuntimeErrorInfo } from "../../ports/container-runtime.ts";
import { TransportError } from "../../ports/transport.ts";

const codes: Readonly<Partial<Record<RuntimeErrorInfo["code"], Problem["code"]>>> = {
  "bad-command": "invalid-request",
  "bad-path": "invalid-request",
  unsupported: "invalid-request",
  "no-such-container": "conflict",
  "not-running": "conflict",
};

export function problemFrom(error: unknown): Problem {
  if (error instanceof ProblemError) return error.problem;
  const code = error instanceof RuntimeError ? (codes[error.info.code] ?? "internal") : "internal";
  const suggestions = error instanceof RuntimeError && error.info.code === "bad-path" ? error.info.helps : [];
  if (code !== "conflict") return { code, message: reasonOf(error), ...helpsField(suggestions) };
  return {
    code,
    message: "the container is not running",
    ...advise`${{ kind: "inspect" }} shows why it is not running`,
  };
}

/**
 * Converts a transport error into an `unreachable` problem, because losing a peer mid-request is not an
 * internal error of this agent.
 */
export function asUnreachable(what: string, nodeName: string, error: unknown): unknown {
  if (!(error instanceof TransportError)) return error;
  return new ProblemError(
    {
      code: "unreachable",
      message: `lost the connection to ${nodeName} during ${what}: ${error.message}`,
      ...advise`try again; ${{ kind: "list-nodes" }} shows which nodes are up`,
    },
    { cause: error },
  );
}
