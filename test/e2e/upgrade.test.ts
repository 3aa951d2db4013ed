/**
 * Tests of a rolling upgrade from the base release to this version, under load. No request fails, no
 * container is restarted and nothing is lost. Each machine can roll back, even after the last is upgraded
 * (docs/internals/protocols/upgrades.md).
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { copyFile, mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { DeploymentView, StatusView } from "../../src/model/views.ts";
import { innerPid } from "../../src/lab/processes.ts";
import { machineAddress4 } from "../../src/lab/switch.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";
import { Requests } from "./requests.ts";
import { Writes } from "./steady-writes.ts";
import { baseRelease } from "../releases/releases.ts";
import { isLong } from "../rounds.ts";

const withoutRelease = await missingRelease();
const missing = [
  ...missingTools(),
  ...(Bun.which("catatonit") === null ? ["catatonit"] : []),
  ...(withoutRelease === undefined ? [] : [withoutRelease]),
];
if (missing.length > 0) console.log(`the upgrade is left out; missing: ${missing.join(", ")}`);
const isSkipped = missing.length > 0 && process.env["CI"] !== "true";

const port = 8080;
/** The published port of the deployment `open`, and the port of a host process that its replica uses. */
const [openPort, hostPort] = [8081, 9100];
const publicClient = "198.51.100.7";
const wait = "trap 'exit 0' TERM; while :; do sleep 3600 & wait $!; done";
const stateCommands = [
  "store set notes colour blue",
  "access add ann --role viewer -A",
  "namespace quota office --replicas 7",
];
const untouched = ["web", "open", "store", "again", "notes", "shop-db", "shop-web"];
/** In a quiescent fleet, each datagram is a ping or an ack without gossip: 140 bytes including headers. */
const gossipBytes = 180;
/** Longer than the interval between full state exchanges, in which members learn how others see them. */
const quietMs = 17_000;

/** A Compose project with a shared volume, and a migration that must run only once. */
function composeFile(image: string): string {
  const healthcheck = { test: "true", interval: "1m", retries: 9, start_period: "10m" };
  const common = { image, healthcheck, volumes: ["files:/files"], tmpfs: "/run", mem_limit: "64m" };
  const db = { "shop-db": { condition: "service_healthy" } };
  const services = {
    "shop-db": { ...common, deploy: { update_config: { order: "start-first" } } },
    "shop-migrate": { ...common, command: ["sh", "-c", "echo migrated >>/files/runs"], depends_on: db },
    "shop-web": {
      ...common,
      depends_on: { ...db, "shop-migrate": { condition: "service_completed_successfully" } },
    },
  };
  return JSON.stringify({ name: "shop", services, volumes: { files: {} } });
}

describe.skipIf(isSkipped)("an upgrade", () => {
  let release = "";
  beforeAll(async () => {
    release = await buildRelease();
  });

  /** Runs a command with the given binary against a machine's agent, whichever version that agent is. */
  const by = (program: string, fleet: Fleet, machine: string, ...words: readonly string[]): Promise<string> =>
    mustRun([program, ...words], fleet.environment(machine));

  describe("of a fleet of three", () => {
    let fleet: Fleet;
    let requests: Requests;
    /** The requests of a public client to `open`, and of its replica to the host processes. */
    let openRequests: readonly Requests[] = [];
    let writes: Writes;
    let before: readonly string[];
    let history: readonly string[];
    /** The log lines from before the upgrade. The base release warns about a machine that is slow to join. */
    let startupLogs: ReadonlySet<string>;
    let changes = 0;
    let programs = "";
    /** An image that no machine has. */
    let late = "";
    let nextImage = "";
    /** The manifest fields of a service whose image has a `VOLUME`. */
    let notes: object;
    /** The spec of `again` before it was restarted. */
    let declared: DeploymentSpec;
    /** The leader of `web` is upgraded first, and the next leader last. */
    let first = "n1";
    let second = "n2";
    let last = "n3";

    beforeAll(async () => {
      programs = await mkdtemp(join(tmpdir(), "muster-e2e-programs-"));
      const machines = ["n1", "n2", "n3"];
      for (const machine of machines) await install(machine, release);
      fleet = await Fleet.up("upgr", 3, {
        programs: Object.fromEntries(machines.map((one) => [one, programOf(one)])),
      });
      await untilTunnelsWork();
      const start = (machine: string, name: string, ...words: readonly string[]) =>
        by(release, fleet, machine, "run", fleet.image, "--name", name, "--wait", ...words);
      const shell = (text: string): readonly string[] => ["--", "sh", "-c", text];
      const serve = "hostname >/tmp/index.html; httpd -p 80 -h /tmp";
      await start("n1", "web", "-r", "3", "-p", `${port}:80`, ...shell(`${serve}; ${wait}`));
      await start("n2", "store", "-v", "data:/data", ...shell(`echo started >>/data/story; ${wait}`));
      await start("n3", "again", "-r", "2");
      await start("n3", "tide", "-r", "2");
      // The write load scales `tide`, and may remove any of its replicas. `single` always has replica 0.
      await start("n1", "single");
      declared = (await fleet.inspect("n1", "again")).spec;
      await by(release, fleet, "n2", "restart", "again", "--wait");
      for (const command of stateCommands) await by(release, fleet, "n3", ...command.split(" "));
      const report = {
        name: "report",
        image: fleet.image,
        job: {},
        command: ["sh", "-c", "echo $WORD"],
        env: { WORD: { from: "word" } },
      };
      expect(await run([release, "config", "set", "word"], fleet.environment("n1"), "kept")).toMatchObject({
        code: 0,
      });
      expect(
        await run([release, "apply", "-f", "-", "--wait"], fleet.environment("n1"), JSON.stringify(report)),
      ).toMatchObject({ code: 0 });
      await applyProject(release, "n1");
      const layout = join(fleet.directory, "idle");
      await mustRun(["umoci", "config", "--image", `${layout}:1`, "--tag", "3", "--config.volume", "/notes"]);
      notes = { image: await fleet.push(layout, "3", "notes") };
      expect(await apply(release, "n1", "notes", notes)).toMatchObject({ code: 0 });
      for (const replica of ["notes/0", "notes/1"])
        await by(release, fleet, "n1", "exec", replica, ...shell(`echo ${replica} >/notes/file`));
      await applyOpen(release);
      before = containers();
      history = await eventsOf("web");
      await mustRun(["umoci", "insert", "--image", `${layout}:1`, "--tag", "2", import.meta.path, "/late"]);
      late = await fleet.push(layout, "2", "late");
      await mustRun(["umoci", "insert", "--image", `${layout}:1`, "--tag", "3", import.meta.path, "/next"]);
      nextImage = await fleet.push(layout, "3", "next");
      const addresses = (await fleet.status()).map(({ address }) => `http://${address}:${port}/`);
      startupLogs = new Set(await logLines());
      requests = new Requests(fleet, addresses);
      openRequests = await startOpenRequests();
      writes = new Writes(fleet, [release, binaryPath]);
    });
    afterAll(async () => {
      try {
        await writes?.pause();
        await Promise.all([requests, ...openRequests].map((one) => one?.end()));
      } finally {
        await fleet?.down();
        await rm(programs, { recursive: true, force: true });
      }
    });

    const programOf = (machine: string): string => join(programs, machine);

    async function applyProject(program: string, machine: string): Promise<void> {
      const words = [program, "apply", "-f", "-", "-n", "default", "--prune", "--wait"];
      expect(await run(words, fleet.environment(machine), composeFile(fleet.image))).toMatchObject({
        code: 0,
      });
      expect(await by(program, fleet, machine, "exec", "shop-web", "--", "cat", "/files/runs")).toBe(
        "migrated\n",
      );
    }

    /** Applies a web server whose file, by default, does not say whether its port is public. */
    async function applyOpen(program: string, fields: object = {}): Promise<string> {
      const command = ["sh", "-c", `hostname >/tmp/index.html; httpd -p 80 -h /tmp; ${wait}`];
      const manifest = { replicas: 1, command, ports: [`${openPort}:80`], ...fields };
      const applied = await apply(program, "n1", "open", manifest);
      expect(applied).toMatchObject({ code: 0 });
      return applied.out;
    }

    const urlsOf = (number: number): readonly string[] =>
      [1, 2, 3].map((index) => `http://${machineAddress4(index)}:${number}/`);
    const openNamespace = (): string => `/proc/${fleet.containers("open")[0]?.pids[0]}/ns/net`;

    /** Waits until curl ends with this exit code at every machine: 0 after a response, and 7 after a refusal. */
    async function untilCurlExits(
      code: number,
      number: number,
      namespace = `/run/netns/muster-${fleet.name}-sw`,
    ): Promise<void> {
      for (const url of urlsOf(number))
        await waitFor(`curl ${url} exits with ${code}`, async () => {
          const ran = await run(["nsenter", `--net=${namespace}`, "curl", "-sSm5", "--noproxy", "*", url]);
          return ran.code === code || notYet(JSON.stringify(ran));
        });
    }

    /** Gives the switch's connections a public source address, and starts a host process on each machine. */
    async function startOpenRequests(): Promise<readonly Requests[]> {
      await fleet.inSwitch("ip", "address", "add", publicClient, "dev", "lo");
      await fleet.inSwitch("ip", "route", "add", "10.99.0.0/24", "dev", "br0", "src", publicClient);
      const serve = `mkdir /run/www; hostname >/run/www/index.html; busybox httpd -p ${hostPort} -h /run/www`;
      for (const machine of fleet.machines) await fleet.lab("exec", machine, "--", "sh", "-ec", serve);
      await untilCurlExits(0, openPort);
      return [
        new Requests(fleet, urlsOf(openPort)),
        new Requests(fleet, urlsOf(hostPort), undefined, openNamespace()),
      ];
    }

    const logLines = async (): Promise<readonly string[]> =>
      (await fleet.status()).flatMap(({ log }) => readFileSync(log, "utf8").split("\n"));

    async function untilTunnelsWork(): Promise<void> {
      for (const machine of fleet.machines)
        await waitFor(`${machine} reaches the other machines through the tunnel`, async () => {
          const { nodes } = await fleet.client(machine).network("fleet");
          const reached = nodes.filter(({ roundTripMs }) => roundTripMs !== undefined);
          return reached.length === fleet.machines.length - 1 || notYet(JSON.stringify(nodes));
        });
    }

    /** Replaces the binary by a rename, as packages do, so running processes keep the old file. */
    async function install(machine: string, program: string): Promise<void> {
      await copyFile(program, `${programOf(machine)}.new`);
      await rename(`${programOf(machine)}.new`, programOf(machine));
    }

    /** Returns the machine, container and PID of each replica that must not be restarted. */
    const containers = (): readonly string[] =>
      untouched
        .flatMap((name) => fleet.containers(name))
        .map(
          ({ machine, container, pids }) =>
            `${machine} ${container} ${pids.find((pid) => innerPid(pid) === 1)}`,
        );

    async function eventsOf(name: string): Promise<readonly string[]> {
      return (await fleet.text("n1", "events", name, "--json")).trim().split("\n");
    }

    /**
     * Replaces the binary, stops the agent gracefully without its containers, and lets the new agent adopt
     * them.
     */
    async function change(machine: string, program: string): Promise<void> {
      await install(machine, program);
      await expectChildrenWork(machine);
      await writes.avoid(machine);
      await fleet.text(machine, "down", "--keep");
      await waitFor(`the agent of ${machine} has exited`, async () => fleet.agentPids(machine).length === 0);
      await fleet.lab("start-agent", machine);
      changes += 1;
      await fleet.untilAllAlive();
      await writes.avoid(undefined);
      await expectHealthy(isLong ? fleet.machines : [machine]);
    }

    /**
     * Asserts that the agent's child processes work, although its binary on disk is already the other build.
     */
    async function expectChildrenWork(machine: string): Promise<void> {
      await fleet.text(machine, "image", "pull", late);
      await fleet.text(machine, "image", "rm", late);
      const { replicas } = await fleet.inspect(machine, "web");
      const own = (replicas.find(({ nodeName }) => nodeName === machine) ?? replicas[0])?.replica;
      const copy = join(programs, "copy");
      await fleet.text(machine, "cp", `web/${own}:/tmp/index.html`, copy);
      expect(readFileSync(copy, "utf8")).toBe(`web-${own}\n`);
    }

    /** Asserts the running containers, and what both CLI versions see at the agents of `machines`. */
    async function expectHealthy(machines: readonly string[]): Promise<void> {
      expect(containers()).toEqual(before);
      for (const machine of fleet.machines) await fleet.untilListed(machine, fleet.machines);
      for (const machine of machines)
        for (const program of [release, binaryPath]) {
          const ask = (...words: readonly string[]) => by(program, fleet, machine, ...words);
          const web = await waitFor(`${machine} reports that web runs`, async () => {
            const view: DeploymentView = JSON.parse(await ask("inspect", "web", "--json"));
            return view.running === 3 ? view : undefined;
          });
          expect(web.replicas.map(({ restarts }) => restarts)).toEqual([0, 0, 0]);
          expect(await ask("exec", "store", "--", "cat", "/data/story")).toBe("started\n");
          expect(await ask("logs", "again")).toContain("here is again-");
        }
      expect((await eventsOf("web")).slice(0, history.length)).toEqual([...history]);
    }

    test("starts with the machine that leads a deployment", async () => {
      first = await fleet.leader("n1", "web");
      writes.go();
      await change(first, binaryPath);
      // The restarted agent may win the election again.
      const leader = await fleet.leader("n1", "web");
      last = leader === first ? (fleet.machines.find((one) => one !== first) ?? "") : leader;
      second = fleet.machines.find((one) => one !== first && one !== last) ?? "";
    });

    test("continues with the second machine, which is rolled back and upgraded again", async () => {
      for (const program of [binaryPath, release, binaryPath]) await change(second, program);
    });

    test("quiesces when idle with both versions side by side", async () => {
      await writes.pause();
      const news = (machine: string, ...words: readonly string[]) =>
        fleet.lab("exec", machine, "--", "nft", ...words);
      for (const machine of fleet.machines) {
        const count = `udp dport 7440 meta length > ${gossipBytes} counter`;
        const chain = "type filter hook input priority 0;";
        await news(
          machine,
          `add table inet news; add chain inet news in { ${chain} }; add rule inet news in ${count}`,
        );
      }
      const gossipCounts = async (): Promise<string> => {
        const counters = fleet.machines.map((machine) => news(machine, "list", "table", "inet", "news"));
        return (await Promise.all(counters)).map((text) => /packets \d+/.exec(text)?.[0]).join();
      };
      let counted = await gossipCounts();
      let since = performance.now();
      await waitFor(`there is no gossip for ${quietMs} ms`, async () => {
        const now = await gossipCounts();
        if (now !== counted) {
          console.log(counted, now);
          counted = now;
          since = performance.now();
        }
        return performance.now() - since > quietMs || notYet(now);
      });
      for (const machine of fleet.machines) await news(machine, "delete", "table", "inet", "news");
      writes.go();
    });

    /** Applies a manifest with two replicas, using the given CLI version. */
    const apply = (program: string, machine: string, name: string, more: object = {}) =>
      run(
        [program, "apply", "-f", "-", "--wait"],
        fleet.environment(machine),
        JSON.stringify({ name, image: fleet.image, replicas: 2, update: { watch: "0s" }, ...more }),
      );

    /** Asserts that each restart replaces every replica, and that applying again afterwards replaces none. */
    async function expectRestarts(
      name: string,
      machine: string,
      commandLines: readonly string[],
    ): Promise<void> {
      // The PIDs are omitted, because a new container's shell may still be starting its child.
      const running = (): readonly string[] => fleet.containers(name).map(({ container }) => container);
      expect(await apply(binaryPath, machine, name)).toMatchObject({ code: 0 });
      for (const program of commandLines) {
        const old = new Set(running());
        await by(program, fleet, machine, "restart", name, "--wait");
        await fleet.untilExactly(machine, name, 2);
        const restarted = running();
        expect(restarted.filter((container) => old.has(container))).toEqual([]);
        for (const again of [release, binaryPath])
          expect((await apply(again, machine, name)).out).toContain("unchanged, 2 replicas");
        expect(running()).toEqual(restarted);
      }
    }

    /** Asserts that each read-only command prints an expected piece of output. */
    async function expectReads(program: string, machine: string): Promise<void> {
      const outputs = {
        status: machine,
        nodes: first,
        "ps -A": /web +3\/3/,
        promises: /default\/web +2 +running/,
        "promises --node": new RegExp(`^${machine} .*default/`, "m"),
        stats: "web/2",
        top: first,
        "image ls": "idle:1",
        "volume ls": "store",
        net: first,
        "rollout history web": "idle:1",
        "rollout status web": "default/web",
        "resolve web": /refers to: +default\/web/,
        "inspect again": "default/again",
        "cohort show web": first,
        events: /tide|turned/,
        "logs again --tail 1": "here is again-",
        "restart single/0": "single/0",
        "runs report": /^1 .*ok/m,
        "logs report --run 1": "kept",
        "config get word": "kept",
        "store get notes colour": "blue",
        "access ls": /ann .*viewer/,
        "namespace quota office": "7",
      };
      await fleet.untilExactly(machine, "single", 1);
      for (const [command, output] of Object.entries(outputs))
        // A command omits data that a busy machine or leader does not report in time.
        await waitFor(`${command} prints ${output}`, async () => {
          const text = await by(program, fleet, machine, ...command.split(" "));
          return (typeof output === "string" ? text.includes(output) : output.test(text)) || notYet(text);
        });
    }

    test("supports every read-only command with either version of CLI and agent", async () => {
      await expectReads(release, second);
      await expectReads(binaryPath, last);
      if (!isLong) return;
      await expectReads(binaryPath, second);
      await expectReads(release, last);
    });

    test("allows every feature that a machine of the base release supports", async () => {
      await expectRestarts("turned", second, [release, binaryPath]);
      const placed = await apply(binaryPath, second, "placed", { place: { on: [`node=${last}`] } });
      expect(placed).toMatchObject({ code: 0 });
      expect(fleet.containers("placed").map(({ machine }) => machine)).toEqual([last, last]);
      await by(binaryPath, fleet, second, "runs", "begin", "report", "--wait");
    });

    test("accepts a public port through either agent, and refuses a private one", async () => {
      for (const machine of [last, second]) {
        const opened = await apply(binaryPath, machine, "opened", { ports: ["0.0.0.0:6001:1", "6002:2"] });
        expect(opened).toMatchObject({ code: 0, errors: expect.stringContaining("public ports 6001, 6002") });
        const closed = await apply(binaryPath, machine, "opened", { ports: ["private:6001:1", "6002:2"] });
        expect(closed.errors).toContain(`has a private port, and ${last} runs an earlier release`);
      }
      await fleet.text(second, "delete", "opened", "--yes", "--wait");
    });

    test("restarts nothing when either version applies an unchanged Compose file", async () => {
      await applyProject(binaryPath, last);
      await applyProject(release, second);
      expect(containers()).toEqual(before);
    });

    test("ends with the machine that leads a deployment", async () => {
      // On a busy host, the leadership of web may have moved already.
      await by(release, fleet, last, "run", fleet.image, "--name", "led", "--wait");
      expect(await fleet.leader("n1", "led")).toBe(last);
      await change(last, binaryPath);
      await writes.pause();
      await fleet.untilExactly("n1", "tide", writes.acknowledged);
      expect(writes.failures).toEqual([]);
      const { answered, failures } = await requests.end();
      expect(failures).toEqual([]);
      expect(answered).toBeGreaterThanOrEqual(100);
      console.log(`    ${answered} requests answered, ${writes.count} writes acknowledged`);
    });

    test("keeps everything that the base release stored", async () => {
      await expectRestarts("turned", last, [release, binaryPath]);
      await expectReads(binaryPath, last);
      const said = await fleet.client(first).declare(declared, { createOnly: false });
      expect(said.changed).toBe(false);
      expect(await fleet.text(first, "ps")).toContain(`public since before the upgrade: port ${port};`);
      await applyProject(binaryPath, last);
      expect(containers()).toEqual(before);
    });

    const untilPortIsProblem = (isProblem: boolean): Promise<unknown> =>
      waitFor(
        `ps ${isProblem ? "reports" : "does not report"} the port ${openPort} as a problem`,
        async () => {
          const { out, errors } = await fleet.on("n1", "ps");
          return (
            (out + errors).includes(`public since before the upgrade: port ${openPort};`) === isProblem ||
            notYet(out + errors)
          );
        },
      );

    test("keeps a public port and a replica's path to host processes, also when the unchanged file is applied", async () => {
      await untilPortIsProblem(true);
      expect(await applyOpen(binaryPath)).toContain("unchanged");
      await untilPortIsProblem(true);
      for (const steady of openRequests) expect((await steady.end()).failures).toEqual([]);
      await untilCurlExits(0, openPort);
      await untilCurlExits(0, hostPort, openNamespace());
      expect(containers()).toEqual(before);
    });

    test("closes the host processes at the next change of the image, and keeps the port public", async () => {
      await applyOpen(binaryPath, { image: nextImage });
      await fleet.untilExactly("n1", "open", 1);
      before = containers();
      await untilCurlExits(7, hostPort, openNamespace());
      await untilCurlExits(0, openPort);
      await untilPortIsProblem(true);
    });

    test("stops reporting a port once its file says public or private, which restarts nothing", async () => {
      for (const [prefix, code] of [
        ["0.0.0.0", 0],
        ["private", 7],
      ] as const) {
        await applyOpen(binaryPath, { image: nextImage, ports: [`${prefix}:${openPort}:80`] });
        await untilPortIsProblem(false);
        await untilCurlExits(code, openPort);
      }
      expect(containers()).toEqual(before);
    });

    test("keeps the files in an image's VOLUME through the upgrade, a restart and the next update", async () => {
      const expectFiles = async (): Promise<void> => {
        for (const replica of ["notes/0", "notes/1"])
          expect(await fleet.text(first, "exec", replica, "--", "cat", "/notes/file")).toBe(`${replica}\n`);
      };
      await expectFiles();
      const { promises } = await fleet.client(first).promises("fleet");
      expect(
        promises.flatMap(({ name, unnamedData }) => (unnamedData ? `${name} ${unnamedData.join()}` : [])),
      ).toEqual(["notes /notes", "notes /notes"]);
      await fleet.text(first, "restart", "notes/0", "--wait");
      await expectFiles();
      const updated = await apply(binaryPath, first, "notes", { ...notes, env: { VERSION: "2" } });
      expect(updated).toMatchObject({ code: 0 });
      await fleet.untilExactly(first, "notes", 2);
      await expectFiles();
      const others = before.filter((one) => !one.includes(" notes-"));
      before = containers();
      expect(before.filter((one) => !one.includes(" notes-"))).toEqual(others);
    });

    test("causes no unexpected agent warnings or exits", async () => {
      const logs = await logLines();
      const complaints = logs.filter((line) => /"level":"(warn|error)"/.test(line) && !startupLogs.has(line));
      // These warnings are expected on a busy host, and after a requested restart.
      const expected = /"message":"(this node was paused[^"]*|(ending|stopping) a container)"/;
      expect(complaints.filter((line) => !expected.test(line))).toEqual([]);
      const starts = logs.filter((line) => line.includes('"message":"agent started"'));
      expect(starts.length).toBe(fleet.machines.length + changes);
      const commits = await Promise.all(
        fleet.machines.map(async (machine) => (await fleet.json<StatusView>(machine, "status")).commit),
      );
      expect(new Set(commits).size).toBe(1);
    });

    test("lets a machine go back after all were upgraded", async () => {
      await change(second, release);
      await fleet.untilVersion(second, baseRelease.version);
    });

    test("refuses a new machine of the base release once all members are upgraded", async () => {
      await fleet.text(second, "down");
      await rm(fleet.dataDirectory(second), { recursive: true });
      await install(second, release);
      const { token } = await fleet.json<{ token: string }>(first, "invite");
      const up = ["muster", "up", "--detach", "--config", "/dev/null", "--invite", token];
      const data = ["--data-dir", fleet.dataDirectory(second)];
      expect(await fleet.lab("exec", second, "--", ...up, ...data).catch(String)).toContain(
        "upgrade this machine",
      );
    });
  });

  test("this version joins a fleet of the base release", async () => {
    const fleet = await Fleet.up("upjn", 2, { programs: { n1: release } });
    try {
      for (const [program, machine] of [
        [release, "n1"],
        [binaryPath, "n2"],
      ] as const) {
        // Without `--per-node`, one machine gets both replicas when the other one offers late.
        const flags = ["--name", machine, "-r", "2", "--per-node", "1", "-p", `${port}:80`, "--wait"];
        const serve = `hostname >/tmp/index.html; httpd -p 80 -h /tmp; ${wait}`;
        await by(program, fleet, machine, "run", fleet.image, ...flags, "--", "sh", "-c", serve);
        await fleet.untilExactly("n1", machine, 2);
        for (const { name, address } of await fleet.status())
          await waitFor(`the port of ${machine} responds on ${name}`, () =>
            fleet.lab("exec", "switch", "--", "curl", "-sS", "-m", "2", `http://${address}:${port}/`).then(
              () => true,
              (error: unknown) => notYet(String(error)),
            ),
          );
        expect(new Set(fleet.containers(machine).map((one) => one.machine)).size).toBe(2);
        await by(program, fleet, machine, "delete", machine, "--yes", "--wait");
      }
    } finally {
      await fleet.down();
    }
  });
});
