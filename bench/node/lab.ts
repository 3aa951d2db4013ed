/** The lab of a benchmark that runs for minutes, and that must clean up after Ctrl-C. */
import { Fleet } from "../../test/e2e/fleet.ts";

const interruption = new Promise<never>((_, reject) => {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
    process.on(signal, () => reject(new Error(`interrupted by ${signal}`)));
});
interruption.catch(() => {});

/** Rejects as soon as the process has received a signal, so that the caller's cleanup runs. */
export function unlessInterrupted<T>(work: Promise<T>): Promise<T> {
  return Promise.race([interruption, work]);
}

/** Starts a lab of three machines that run `binary`. */
export function labOfThree(
  subject: string,
  binary: string,
  { productionTimers = false } = {},
): Promise<Fleet> {
  // /tmp may be in memory, where an fsync costs nothing.
  process.env["TMPDIR"] ??= "/var/tmp";
  return Fleet.up(subject, 3, { programs: { n1: binary, n2: binary, n3: binary }, productionTimers });
}
