/**
 * Background cleanup that overlaps with the next tests. Removing a container is mostly waiting, especially
 * under gVisor.
 */
import { afterAll } from "bun:test";

/**
 * Returns a function that starts a cleanup and does not wait for it. The calling `describe` block waits for all of them at
 * its end, and fails if one of them failed.
 */
export function backgroundCleanup(): (cleanUp: () => Promise<void>) => void {
  const running: Promise<unknown>[] = [];
  const errors: unknown[] = [];
  afterAll(async () => {
    await Promise.all(running);
    if (errors.length > 0) throw new AggregateError(errors, "the cleanup after a test failed");
  });
  return (cleanUp) => void running.push(cleanUp().catch((error: unknown) => errors.push(error)));
}
