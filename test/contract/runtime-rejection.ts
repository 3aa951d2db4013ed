import { RuntimeError } from "../../src/ports/container-runtime.ts";

/** Returns the RuntimeError that the attempt rejects with. Throws if it succeeds. */
export async function rejection(attempt: Promise<unknown>): Promise<RuntimeError> {
  try {
    await attempt;
  } catch (error) {
    if (error instanceof RuntimeError) return error;
    throw error;
  }
  throw new Error("expected a RuntimeError, and it succeeded");
}
