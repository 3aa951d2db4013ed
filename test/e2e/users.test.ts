/**
 * Tests of users with accounts on lab machines. Each machine has its own passwd file, mounted over the
 * host's.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { tarArchive } from "../integration/tar-archive.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run, type Ran } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const uids = { ann: 61_001, bob: 61_002, eve: 61_003 };
type User = keyof typeof uids;
const root = "root:x:0:0::/root:/bin/sh\n";
const account = (name: string, uid: number): string => `${name}:x:${uid}:${uid}::/:/bin/sh\n`;

describe.skipIf(missing.length > 0)("users on the machines", () => {
  let fleet: Fleet;
  /** A world-readable directory, because the clone may be accessible only to root. */
  let open: string;
  const passwd = (machine: string): string => join(open, `passwd-${machine}`);
  const inside = (machine: string, ...words: readonly string[]) => fleet.lab("exec", machine, "--", ...words);

  const commandAs = (user: User, machine: string, words: readonly string[]): string[] => [
    ...[
      binaryPath,
      "lab",
      "exec",
      "--dir",
      join(fleet.directory, "lab"),
      "--name",
      fleet.name,
      machine,
      "--",
    ],
    ...["env", "-C", "/", "-u", "MUSTER_SOCKET", "MUSTER_NAMESPACE=shop"],
    ...["setpriv", `--reuid=${uids[user]}`, `--regid=${uids[user]}`, "--clear-groups"],
    ...[join(open, "muster"), ...words],
  ];
  const as = (user: User, machine: string, ...words: readonly string[]): Promise<Ran> =>
    run(commandAs(user, machine, words));

  /** Resolves when the command has printed something. */
  async function startAs(user: User, machine: string, ...words: readonly string[]) {
    const child = Bun.spawn(commandAs(user, machine, words), { stdio: ["ignore", "pipe", "pipe"] });
    expect((await child.stdout.getReader().read()).done).toBe(false);
    return child;
  }

  const untilSockets = (machine: string, ...wanted: readonly string[]) =>
    waitFor(`${machine} has ${wanted.join(", ")}`, async () => {
      const listed = await inside(
        machine,
        "find",
        "/run/muster/people",
        "-name",
        "*.sock",
        "-printf",
        "%f %U %m\n",
      );
      const found = listed.trim().split("\n").toSorted().join();
      return found === [...wanted, "root.sock 0 600"].join() || notYet(found);
    });
  const socket = (user: User): string => `${user}.sock ${uids[user]} 600`;

  beforeAll(async () => {
    fleet = await Fleet.up("peopl", 2);
    open = mkdtempSync(join(tmpdir(), "muster-e2e-people-"));
    chmodSync(open, 0o755);
    copyFileSync(binaryPath, join(open, "muster"));
    for (const machine of fleet.machines) {
      writeFileSync(passwd(machine), root + account("ann", uids.ann) + account("eve", uids.eve));
      await inside(machine, "mount", "--bind", passwd(machine), "/etc/passwd");
    }
    await fleet.text("n1", "run", fleet.image, "--name", "cart", "-n", "shop");
    await fleet.text("n1", "run", fleet.image, "--name", "web", "-n", "shop", "--wait");
    await fleet.text("n1", "access", "add", "ann", "--role", "viewer", "-n", "shop");
    await fleet.text("n1", "access", "add", "bob", "--role", "editor", "-n", "shop");
  });
  afterAll(async () => {
    await fleet?.down();
    if (open !== undefined) rmSync(open, { recursive: true, force: true });
  });

  test("a viewer can see the shop but not delete it, and an unknown user gets a hint", async () => {
    await untilSockets("n2", socket("ann"));
    expect((await as("ann", "n2", "ps")).out).toContain("web");
    const refused = await as("ann", "n2", "delete", "web");
    expect([refused.code, refused.errors]).toEqual([1, expect.stringContaining("ann has the viewer role")]);
    const stranger = await as("eve", "n2", "ps");
    expect([stranger.code, stranger.errors]).toEqual([3, expect.stringContaining("muster access add eve")]);
    const borrowed = await as("eve", "n2", "ps", "--socket", "/run/muster/people/ann.sock");
    expect(borrowed.errors).toContain("may not open");
  });

  test("an editor whose account is created later can update the shop under their own name, but not the machines", async () => {
    appendFileSync(passwd("n2"), account("bob", uids.bob));
    await untilSockets("n2", socket("ann"), socket("bob"));
    expect(await as("bob", "n2", "restart", "cart")).toMatchObject({ code: 0 });
    const refused = await as("bob", "n2", "node", "cordon", "n1");
    expect([refused.code, refused.errors]).toEqual([1, expect.stringContaining("operator")]);
    expect(await fleet.text("n1", "events", "cart", "-n", "shop")).toMatch(
      /declared +user [^]*declared +bob /,
    );
    const log = readFileSync((await fleet.status())[1]?.log ?? "", "utf8");
    expect(log).toMatch(/a user requested a change.*bob.*shop\/cart\/restart/);
    expect(log).toMatch(/a user's request was denied.*bob/);
    expect(await fleet.text("n1", "audit", "--user", "bob")).toMatch(/ bob +restart +shop\/cart +ok/);
  });

  test("containers that an editor can enter cannot create device files, which the editor's shell could open", async () => {
    const mknod = ["--", "busybox", "mknod", "/dev/made", "c", "1", "5"];
    await fleet.text("n1", "run", fleet.image, "--name", "own", "-n", "shop", "--cap-add", "MKNOD", "--wait");
    const refused = await as("bob", "n2", "exec", "own", ...mknod);
    expect([refused.code, refused.errors]).toEqual([1, expect.stringContaining("not permitted")]);
    await fleet.text("n1", "run", fleet.image, "--name", "own", "-n", "roots", "--wait");
    expect(await fleet.on("n1", "exec", "own", "-n", "roots", ...mknod)).toMatchObject({ code: 0 });
  });

  test("in a fleet with an editor, an image cannot provide a block device, but a spec can still add a device", async () => {
    const [layout, layer] = [join(fleet.directory, "idle"), join(fleet.directory, "disk.tar")];
    writeFileSync(layer, tarArchive([{ path: "disk", type: "4", device: [259, 999], mode: 0o666 }]));
    await mustRun(["umoci", "raw", "add-layer", "--image", `${layout}:1`, "--tag", "disk", layer]);
    const image = await fleet.push(layout, "disk", "idle");
    await fleet.text("n1", "run", image, "--name", "disk", "--device", "/dev/zero:/dev/given", "--wait");
    const kinds = await fleet.text("n1", "exec", "disk", "--", "stat", "-c", "%F", "/disk", "/dev/given");
    expect(kinds.trim().split("\n")).toEqual(["regular empty file", "character special file"]);
  });

  test("the sockets are recreated after the agent is killed, except for an account removed meanwhile", async () => {
    await fleet.text("n1", "access", "add", "eve", "--role", "viewer", "-A");
    await untilSockets("n2", socket("ann"), socket("bob"), socket("eve"));
    for (const pid of fleet.agentPids("n2")) process.kill(pid, "SIGKILL");
    writeFileSync(passwd("n2"), root + account("ann", uids.ann) + account("bob", uids.bob));
    await waitFor("the agent is gone", () => fleet.agentPids("n2").length === 0);
    expect(await fleet.on("n1", "audit", "--user", "bob")).toMatchObject({
      out: expect.stringMatching(/ bob +restart +shop\/cart +ok/),
      errors: expect.stringContaining("no response from n2"),
    });
    await fleet.lab("start-agent", "n2");
    await untilSockets("n2", socket("ann"), socket("bob"));
    await fleet.untilAllAlive();
  });

  test("revoking or narrowing access on one machine closes streams and sessions on the other", async () => {
    const logs = await startAs("ann", "n2", "logs", "-f", "web");
    const shell = await startAs("bob", "n2", "exec", "web", "--", "sh", "-c", "echo in; exec sleep 600");
    await fleet.text("n1", "access", "rm", "ann");
    expect(await logs.exited).not.toBe(0);
    expect(await logs.stderr.text()).toContain("ann has no access");
    expect(shell.exitCode).toBeNull();
    await fleet.text("n1", "access", "add", "bob", "--role", "viewer", "-n", "shop");
    expect(await shell.exited).not.toBe(0);
    expect(await shell.stderr.text()).toContain("the access of bob has changed");
    await waitFor("the session's process has exited", async () => {
      const processes = await fleet.text("n1", "exec", "web", "-n", "shop", "--", "ps");
      return !processes.includes("sleep 600") || notYet(processes);
    });
  });

  test("a socket's owner follows its account's new UID", async () => {
    writeFileSync(passwd("n2"), root + account("bob", 61_009));
    await untilSockets("n2", "bob.sock 61009 600");
  });
});
