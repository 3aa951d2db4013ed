/** Maps agent startup errors to problems with a suggested fix. */
import { advise } from "../model/problems/advice-text.ts";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import { RuntimeError } from "../ports/container-runtime.ts";
import { FabricError } from "../ports/fabric.ts";
import { StoreError } from "../ports/store.ts";
import { WireError } from "../wire/encoding/wire-error.ts";
import { IdentityError } from "./identity/identity-error.ts";
import { identityProblem } from "./identity/identity-problem.ts";
import type { NodeOptions } from "./options.ts";

/** Returns a ProblemError for a known startup error, and any other error unchanged. */
export function startProblem(
  error: unknown,
  options: Pick<NodeOptions, "listen" | "webSocket" | "dataDirectory">,
): unknown {
  if (error instanceof IdentityError) return identityProblem(error);
  if (error instanceof StoreError) return storeProblem(error, options.dataDirectory);
  if (error instanceof FabricError)
    return new ProblemError(
      {
        code: "invalid-request",
        message: error.message,
        next: "correct the file given with --cni-network, or install the CNI plugins (Debian: containernetworking-plugins)",
      },
      { cause: error },
    );
  const failed = error instanceof Error && "isWebSocket" in error ? options.webSocket?.listen : undefined;
  const [address, flag] =
    failed === undefined ? [options.listen, "--listen"] : [failed, "--websocket-listen"];
  if (error instanceof Error && "code" in error && error.code === "EADDRINUSE") {
    return new ProblemError(
      {
        code: "conflict",
        message: `${address} is in use by another program`,
        next: `choose another address with ${flag}`,
      },
      { cause: error },
    );
  }
  if (isNonLocalAddress(error)) {
    return new ProblemError(
      {
        code: "invalid-request",
        message: `${address} is not an address of this machine`,
        next: `set ${flag} to a local address, and use --advertise for the address that other nodes connect to`,
      },
      { cause: error },
    );
  }
  if (error instanceof RuntimeError && error.info.code === "unavailable") {
    return new ProblemError(
      {
        code: "unsupported",
        message: error.message,
        ...advise`${{ kind: "run-doctor" }} shows what to install`,
      },
      { cause: error },
    );
  }
  if (error instanceof WireError) {
    return new ProblemError(
      {
        code: "internal",
        message: `${options.dataDirectory} contains data that this version of Muster cannot read: ${error.message}`,
        next: "start the version that wrote it, or give this version its own --data-dir",
      },
      { cause: error },
    );
  }
  return error;
}

export function storeProblem(error: StoreError, dataDirectory: string): ProblemError {
  const { message, info } = error;
  const problem: Problem =
    info.code === "locked"
      ? {
          code: "conflict",
          message,
          ...advise`stop that agent first (${{ kind: "stop-agent" }}), or give this agent its own --data-dir`,
        }
      : info.code === "newer-format"
        ? { code: "unsupported", message, next: "install that release again; the data is unchanged" }
        : { code: "internal", message, next: `check ${dataDirectory}` };
  return new ProblemError(problem, { cause: error });
}

/** Returns whether listening failed because the address is not local, does not resolve, or is malformed. */
function isNonLocalAddress(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const code = "code" in error ? error.code : undefined;
  if (code === undefined) return error.message.startsWith("Failed to listen");
  return code === "EADDRNOTAVAIL" || code === "ENOTFOUND" || code === "EAI_AGAIN";
}
