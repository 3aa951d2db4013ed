/** Runs tests with each program that a client may find as `tar`: GNU tar on Linux, and bsdtar on macOS. */
import { afterAll, beforeAll } from "bun:test";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasPrograms } from "./integration/machine-needs.ts";

/** For the archives that a test itself creates or reads. */
export const gnuTar = Bun.which("tar") ?? "tar";

export const systemTars = ["tar", ...(hasPrograms("the tests with bsdtar", ["bsdtar"]) ? ["bsdtar"] : [])];

/** Makes `program` the `tar` in the PATH, for the tests of the current `describe`. */
export function useTar(program: string): void {
  const path = process.env["PATH"];
  let directory = "";
  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "muster-tar-"));
    symlinkSync(Bun.which(program) ?? program, join(directory, "tar"));
    process.env["PATH"] = `${directory}:${path}`;
  });
  afterAll(() => {
    process.env["PATH"] = path;
    rmSync(directory, { recursive: true });
  });
}
