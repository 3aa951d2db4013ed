/**
 * Tests that a fleet which loses every machine is restored from one file, and that surviving parts of the old
 * fleet yield to it.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { writeBackup } from "../../src/backup/backup-file.ts";
import { containerResourcesDefault, singleContainer } from "../../src/model/deployment/template.ts";
import type { DeploymentView, StatusView } from "../../src/model/views.ts";
import { createFleet } from "../../src/node/identity/bootstrap-fleet.ts";
import { enterFreshNetwork } from "../integration/fabric-rig.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, buildIfOld, missingTools, run, type Ran } from "./binary.ts";
import { Fleet, registryHost, retried } from "./fleet.ts";

const passphraseFile = join(mkdtempSync(join(tmpdir(), "muster-passphrase-")), "passphrase");
writeFileSync(passphraseFile, "correct horse");
afterAll(() => rmSync(dirname(passphraseFile), { recursive: true }));
const secret = ["--passphrase-file", passphraseFile];

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("a backup", () => {
  let fleet: Fleet;
  let file = "";
  let manifest = "";
  let prefix = "";
  let oldInvite = "";

  beforeAll(async () => {
    fleet = await Fleet.up("back", 3);
    file = join(fleet.directory, "fleet.backup");
    manifest = join(fleet.directory, "all.yaml");
    await Bun.write(
      manifest,
      [
        `name: web\nimage: ${fleet.image}\nreplicas: 3\n`,
        `name: api\nnamespace: shop\nimage: ${fleet.image}\nreplicas: 2\nenv: {GREETING: hello}\n`,
      ].join("---\n"),
    );
  });
  afterAll(async () => fleet?.down());

  /** Resets a machine to a fresh installation: no agent and an empty disk. */
  async function reinstall(machine: string): Promise<void> {
    const isOn = (await fleet.status()).some(({ name, power }) => name === machine && power === "on");
    if (isOn) await fleet.lab("kill", machine);
    rmSync(fleet.dataDirectory(machine), { recursive: true });
    await fleet.lab("start", machine);
    await fleet.text(machine, "down");
    emptyDisk(machine);
  }

  function emptyDisk(machine: string): void {
    const directory = fleet.dataDirectory(machine);
    for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
  }

  async function up(machine: string, ...flags: readonly string[]): Promise<Ran> {
    return run([
      ...[
        binaryPath,
        "lab",
        "exec",
        "--name",
        fleet.name,
        "--dir",
        join(fleet.directory, "lab"),
        machine,
        "--",
      ],
      ...["muster", "up", "--detach", "--config", "/dev/null", "--name", machine],
      ...["--data-dir", fleet.dataDirectory(machine), "--listen", `${addressOf(machine)}:7440`],
      ...["--cgroup-parent", `/muster-${fleet.name}/${machine}`, "--plain-http-registry", registryHost],
      // The agents that the lab starts have the same timers.
      ...(isLong ? [] : ["--failure-timeout-factor", "3"]),
      ...flags,
    ]);
  }

  const addressOf = (machine: string): string => `10.99.0.${machine.slice(1)}`;
  const fleetOf = async (machine: string): Promise<string> =>
    (await fleet.json<StatusView>(machine, "status")).fleet;

  /** Waits until everything in the manifest runs exactly once. */
  async function untilAllRuns(machine: string): Promise<void> {
    await fleet.untilExactly(machine, "web", 3);
    await waitFor("api runs", async () => {
      const view = await fleet.inspect(machine, "shop/api");
      const live = fleet.containers("api");
      return (view.running === 2 && live.length === 2) || notYet(JSON.stringify([view, live]));
    });
  }

  const groupOn = async (machine: string): Promise<string> => (await fleet.cohort(machine, "web")).group;

  async function backup(machine: string, to: string, ...flags: readonly string[]): Promise<Ran> {
    return fleet.on(machine, "--data-dir", fleet.dataDirectory(machine), "backup", to, ...secret, ...flags);
  }

  test("contains all deployments, is readable only by its owner, and never overwrites a file", async () => {
    await fleet.text("n1", "apply", "-f", manifest, "--wait");
    await fleet
      .client("n1")
      .documents.put({ namespace: "notes", name: "a", content: "hunter2", secret: true });
    prefix = await fleetOf("n1");
    oldInvite = (await fleet.text("n1", "invite", "--reusable", "--token")).trim();
    await fleet.text("n1", ..."access add ci --role editor -n shop --token --expires never".split(" "));
    const result = await backup("n2", file);
    expect([result.code, result.out]).toEqual([0, expect.stringContaining(`${file}: 2 deployments`)]);
    expect(statSync(file).mode & 0o777).toBe(0o600);
    const again = await backup("n2", file);
    expect([again.code, again.errors]).toEqual([1, expect.stringContaining("already exists")]);
  });

  test("restores everything after all machines are lost, but no earlier invite or token", async () => {
    await Promise.all(fleet.machines.map(reinstall));
    // This node has no capacity, so the deployments wait for other machines.
    const restored = await up("n1", ...secret, "--restore", file, "--memory", "1Mi");
    expect([restored.code, restored.errors]).toEqual([0, ""]);
    expect(restored.out).toContain("muster access add ci --role editor -n shop --token --expires never\n");
    expect(await fleet.text("n1", "access", "ls")).toContain("token, expired");
    expect(await fleetOf("n1")).toBe(prefix);
    expect(await fleet.text("n1", "document", "get", "notes/a")).toBe("hunter2");
    const known = await fleet.json<readonly DeploymentView[]>("n1", "ps", "-A");
    expect(known.map(({ name, desired, epoch }) => [name, desired, epoch])).toEqual([
      ["web", 3, 2],
      ["api", 2, 2],
    ]);
    expect((await up("n2", "--invite", oldInvite)).errors).toContain("restore from a backup");
    const invite = (await fleet.text("n1", "invite", "--reusable", "--token")).trim();
    for (const [machine, member] of [
      ["n2", "n1"],
      ["n3", "n2"],
    ] as const) {
      const joined = await up(machine, "--join", addressOf(member), "--invite", invite);
      expect([machine, joined.code, joined.errors]).toEqual([machine, 0, ""]);
    }
    await fleet.untilAllAlive();
    await untilAllRuns("n3");
    const before = fleet.containers("web");
    const applied = await fleet.json<readonly { changed: boolean }[]>(
      "n2",
      "apply",
      "-f",
      manifest,
      "--wait",
    );
    expect(applied.map(({ changed }) => changed)).toEqual([false, false]);
    expect(fleet.containers("web")).toEqual(before);
  });

  test("cannot be restored while its fleet is alive or on a fleet member, and changes nothing", async () => {
    await reinstall("n3");
    const beside = await up("n3", ...secret, "--restore", file);
    expect([beside.code, beside.errors]).toEqual([1, expect.stringContaining("n1 (10.99.0.1:7440)")]);
    expect(readdirSync(fleet.dataDirectory("n3"))).toEqual([]);
    await fleet.text("n2", "down", "--keep");
    const over = await up("n2", ...secret, "--restore", file);
    expect([over.code, over.errors]).toEqual([1, expect.stringContaining("is already a member of a fleet")]);
    expect((await up("n2")).errors).toBe("");
  });

  test("restored behind a partition leaves one copy of each deployment after the partition heals", async () => {
    await fleet.lab("cut", "n3");
    expect((await up("n3", ...secret, "--restore", file)).errors).toBe("");
    await fleet.lab("heal");
    await fleet.untilAllAlive();
    await untilAllRuns("n1");
    await untilAllRuns("n3");
    await waitFor("both sides report the same cohort", () =>
      Promise.all(["n1", "n3"].map(groupOn)).then(
        (groups) => groups[0] === groups[1] || notYet(groups.join()),
        retried,
      ),
    );
  });

  test.if(isLong)(
    "restored while part of the old fleet is unreachable takes precedence when that part returns",
    async () => {
      const second = `${file}.2`;
      expect((await backup("n2", second)).errors).toBe("");
      await fleet.lab("cut", "n3");
      await Promise.all(["n1", "n2"].map(reinstall));
      expect((await up("n1", ...secret, "--restore", second)).errors).toBe("");
      const group = await groupOn("n1");
      await fleet.lab("heal");
      const { token } = await fleet.json<{ token: string }>("n1", "invite");
      expect((await up("n2", "--join", addressOf("n1"), "--invite", token)).errors).toBe("");
      await fleet.untilAllAlive();
      await untilAllRuns("n1");
      await untilAllRuns("n3");
      await waitFor("n3 reports the restored cohort", () =>
        groupOn("n3").then((named) => named === group || notYet(named), retried),
      );
      // All replicas started on the first machine. New replicas go to the least loaded machines.
      expect(new Set(fleet.containers("web").map(({ machine }) => machine))).toEqual(new Set(["n1"]));
      await fleet.text("n1", "restart", "web", "--wait");
      expect(new Set(fleet.containers("web").map(({ machine }) => machine)).size).toBeGreaterThan(1);
    },
  );

  test.if(isLong)(
    "from the last surviving machine rebuilds the fleet there and keeps its volumes",
    async () => {
      const last = `${file}.3`;
      await fleet.text("n1", "run", fleet.image, "--name", "db", "-v", "data:/data", "--wait");
      const [db] = fleet.containers("db");
      const left = db?.machine ?? "";
      await fleet.text(left, "exec", "db", "--", "sh", "-c", "echo kept > /data/file");
      await Promise.all(fleet.machines.filter((one) => one !== left).map((one) => fleet.lab("kill", one)));
      await waitFor("the other machines are no longer alive", async () => {
        const { alive } = (await fleet.json<StatusView>(left, "status")).members;
        return alive === 1 || notYet(`${alive} alive`);
      });
      // The backup has a member's copy of a deployment until the machine has recovered that deployment.
      await waitFor("the surviving machine creates a backup", async () => {
        const { code, out, errors } = await backup(left, last, "--partial", "--force");
        return (code === 0 && !/out of date|not included: (?!anything)/.test(out)) || notYet(out + errors);
      });
      await fleet.text(left, "down");
      const directory = fleet.dataDirectory(left);
      for (const name of readdirSync(directory).filter((one) => /^(identity|muster\.db)/.test(one)))
        rmSync(join(directory, name), { recursive: true });
      expect((await up(left, ...secret, "--restore", last)).errors).toContain("add --partial");
      expect((await up(left, ...secret, "--restore", last, "--partial")).errors).toBe("");
      await untilAllRuns(left);
      await fleet.untilExactly(left, "db", 1);
      expect(await fleet.text(left, "exec", "db", "--", "cat", "/data/file")).toBe("kept\n");
    },
  );
});

describe.skipIf(missing.length > 0)("a restore that is killed", () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-restore-"));
  const file = join(directory, "fleet.backup");
  const names = Array.from({ length: 60 }, (_, at) => `d${at}`);

  beforeAll(async () => {
    await buildIfOld();
    const fleet = await createFleet({ name: "muster" });
    const template = singleContainer({ image: "app:1", resources: containerResourcesDefault });
    const deployments = names.map((name) => ({
      epoch: 1,
      spec: { namespace: "default", name, replicas: 0, template },
    }));
    writeFileSync(
      file,
      writeBackup({ fleet, members: [], deployments, missing: [] }, "correct horse", Date.now()),
    );
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  // The state on disk when the agent dies: only the store, or the identity without cohorts.
  for (const moment of ["muster.db", "identity"])
    test(`after ${moment} exists is completed by the same command, or by up`, async () => {
      // An agent enables IP forwarding in its network namespace.
      onTestFinished(await enterFreshNetwork());
      const data = join(directory, moment);
      const words = [
        binaryPath,
        "--data-dir",
        data,
        "up",
        "--config",
        "/dev/null",
        "--listen",
        "127.0.0.1:0",
      ];
      const env = { MUSTER_PEOPLE_DIR: "off" };
      const agent = Bun.spawn([...words, ...secret, "--restore", file], {
        env: { ...process.env, ...env },
        stdio: ["ignore", "ignore", "ignore"],
      });
      await waitFor(
        `${moment} exists`,
        async () => existsSync(join(data, moment)) || agent.exitCode !== null,
      );
      agent.kill("SIGKILL");
      await agent.exited;
      const again = await run([...words, "--detach", ...secret, "--restore", file], env);
      if (again.code !== 0) {
        expect(again.errors).toContain("muster up starts that fleet and resumes");
        expect(await run([...words, "--detach"], env)).toMatchObject({ code: 0, errors: "" });
      }
      try {
        const shown = await run([binaryPath, "--data-dir", data, "ps", "--json"]);
        const views: readonly DeploymentView[] = JSON.parse(shown.out);
        expect(views.map(({ name }) => name).toSorted()).toEqual(names.toSorted());
        expect(existsSync(join(data, "identity/restored.json"))).toBe(false);
      } finally {
        await run([binaryPath, "--data-dir", data, "down"]);
      }
    });
});
