/** Free ports for programs that cannot pick their own, and for tests that need a closed port. */
import { randomInt } from "node:crypto";

/**
 * This range is below the kernel's ephemeral ports, which another test's connection could take before they
 * are used.
 */
const range = [11_000, 18_000] as const;
const attemptsMax = 100;

const socket = { data() {} };
/**
 * One abstract socket per port reserves it against other test processes, and is released when this process
 * exits.
 */
const claims: unknown[] = [];

export function freePort(hostname = "127.0.0.1"): number {
  for (let attempt = 1; ; attempt += 1) {
    const port = randomInt(...range);
    try {
      const claim = Bun.listen({ unix: `\0muster-test-port-${port}`, socket });
      claim.unref();
      claims.push(claim);
      Bun.listen({ hostname, port, socket }).stop(true);
      return port;
    } catch (error) {
      if (attempt === attemptsMax) throw error;
    }
  }
}

export function freePorts(count: number): readonly number[] {
  return Array.from({ length: count }, () => freePort());
}
