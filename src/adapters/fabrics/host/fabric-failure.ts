/** Conversion of kernel errors to `FabricError`. */
import { errorMessage } from "../../../model/error-message.ts";
import { FabricError } from "../../../ports/fabric.ts";

export function unavailable(error: unknown): FabricError {
  return fabricError("unavailable", "prepare the network of this node", error);
}

export function failed(attempt: string, error: unknown): FabricError {
  return fabricError("failed", attempt, error);
}

function fabricError(code: "unavailable" | "failed", attempt: string, error: unknown): FabricError {
  if (error instanceof FabricError) return error;
  const detail = errorMessage(error);
  return new FabricError(`${attempt}: ${detail}`, { code, detail }, { cause: error });
}
