/** The containerd and Docker adapters on private daemons. */
import { beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ContainerdRuntime } from "../../src/adapters/runtimes/containerd/containerd-runtime.ts";
import { daemonDefaults, type DaemonOptions } from "../../src/adapters/runtimes/daemon/daemon.ts";
import { DockerRuntime } from "../../src/adapters/runtimes/docker/docker-runtime.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";
import { daemonPrograms, TestDaemon, type DaemonName } from "./test-daemon.ts";

const directoryVariable = "TEST_DAEMONS_DIRECTORY";
export const sockets = { containerd: "/run/test-containerd.sock", docker: "/run/test-docker.sock" };
const fileTimeoutMs = 1_800_000;

/**
 * Runs the test file again in new namespaces, where `define` adds the tests. The daemons have fixed paths in
 * /run, and must see the test's mounts and pids. Only tests that match `pattern`, or the environment variable
 * `TEST_DAEMONS_ONLY`, run.
 */
export function withDaemons(
  file: string,
  pattern: RegExp,
  define: (daemons: Readonly<Record<DaemonName, TestDaemon>>) => void,
): void {
  if (!canRun("tests with containerd and Docker", [...containerPrograms, ...daemonPrograms, "catatonit"]))
    return;
  const directory = process.env[directoryVariable];
  if (directory === undefined) {
    test("the file's tests pass in private namespaces", () => runInNamespaces(file, pattern), fileTimeoutMs);
    return;
  }
  const place = { directory, sockets, enter: [] };
  const daemons = {
    containerd: new TestDaemon("containerd", place),
    docker: new TestDaemon("docker", place),
  };
  beforeAll(async () => {
    await daemons.containerd.start();
    await daemons.docker.start();
  });
  define(daemons);
}

async function runInNamespaces(file: string, pattern: RegExp): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "muster-daemons-"));
  try {
    const child = Bun.spawn(
      [
        ...["unshare", "--mount", "--net", "--pid", "--ipc", "--uts", "--kill-child", "--mount-proc"],
        ...[
          "sh",
          "-ec",
          'mount -t tmpfs -o mode=755 tmpfs /run; mount --make-rshared /; exec catatonit -- "$@"',
          "sh",
        ],
        ...[process.execPath, "test", file, "-t", process.env["TEST_DAEMONS_ONLY"] ?? pattern.source],
      ],
      {
        env: { ...process.env, [directoryVariable]: directory, TMPDIR: directory },
        stdio: ["ignore", "inherit", "inherit"],
      },
    );
    expect(await child.exited).toBe(0);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

export function makeDaemonRig(name: DaemonName, changes: Partial<DaemonOptions> = {}): OciRig {
  const Runtime = name === "docker" ? DockerRuntime : ContainerdRuntime;
  return makeOciRig(
    {},
    (ports, options) =>
      new Runtime(ports, { ...daemonDefaults, ...options, socket: sockets[name], retryMs: 200, ...changes }),
  );
}
