import { RuntimeError } from "../../src/ports/container-runtime.ts";

/** Why a runtime refused; throws where it did not. */
export async function rejection(attempt: Promise<unknown>): Promise<RuntimeError> {
  try {
    await attempt;
  } catch (error) {
    if (error instanceof RuntimeError) return error;
    throw error;
  }
  throw new Error("expected a RuntimeError, and it succeeded");
}
