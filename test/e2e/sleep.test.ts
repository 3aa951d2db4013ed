/** Scale to zero in a lab of three with the ingress. The first test follows docs/guides/scale-to-zero.md. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { dirname, join } from "node:path";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { rounds, runSeed } from "../rounds.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, run } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import type { Fleet } from "./fleet.ts";
import { addressOf, IngressLab, missingForIngress } from "./ingress-lab.ts";
import { siteManifest } from "./ingress/client-load.ts";

const missing = missingForIngress();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const client = await Bun.file(join(import.meta.dir, "sleep/client.js")).text();
const site = { ...(await siteManifest([], 1)), namespace: "default", replicas: undefined, hosts: undefined };
/** Each path has its own deployments, so that the requests of one path do not wake the replicas of another. */
const services = (["name", "port", "ingress"] as const)
  .flatMap((path) => ["stop", "freeze"].map((mode) => ({ path, mode, name: `${path}-${mode}` })))
  .map((service, index) => ({ ...service, port: 8_100 + index }));
type Service = (typeof services)[number];

describe.skipIf(missing.length > 0)("scale to zero in a lab of three", () => {
  let lab: IngressLab;
  let fleet: Fleet;

  const replicaOf = async (name: string) =>
    defined((await fleet.inspect("n1", name)).replicas[0], "a replica");
  const untilStatus = (name: string, status: string | undefined) =>
    waitFor(`${name} is ${status ?? "awake"}`, async () => {
      const { replicas } = await fleet.inspect("n1", name);
      return (replicas.length === 1 && replicas[0]?.sleep === status) || notYet(JSON.stringify(replicas));
    });

  function manifestOf({ name, mode, port }: Service): object {
    return {
      ...site,
      ...{ name, ports: [`${port}:8080`] },
      hosts: [{ host: `${name}.example.org`, port: 8080, redirect: false }],
      probes: { readiness: { http: "8080/", period: "1s" } },
      scale: { min: 0, idle: "1s", sleep: mode },
    };
  }

  /** Sends a request at each of the times, through the machines in turn. Returns `ok` or the error for each. */
  async function request(
    { path, name, port }: Service,
    times: readonly number[],
    machines = fleet.machines,
  ): Promise<string[]> {
    const results = machines.map(async (machine, index) => {
      const target =
        path === "name"
          ? { host: name, port: 8_080 }
          : { host: addressOf(machine), port: path === "port" ? port : 80 };
      const planned = times
        .filter((_, at) => at % machines.length === index)
        .map((atMs) => ({ ...target, atMs, name: `${name}.example.org` }));
      // `muster exec` would end with the agent.
      const pid = fleet.containers("client").find((one) => one.machine === machine)?.pids[0];
      const bun =
        path === "name"
          ? ["nsenter", `--target=${pid}`, "--mount", "--net", "--pid", "/bun"]
          : lab.asClient(process.execPath);
      const { code, out, errors } = await run(
        [...bun, "-e", client],
        { no_proxy: "*" },
        JSON.stringify(planned),
      );
      return code === 0 ? JSON.parse(out) : [errors];
    });
    return (await Promise.all(results)).flat();
  }

  async function untilRouted(): Promise<void> {
    for (const { name } of services.filter(({ path }) => path === "ingress"))
      for (const machine of fleet.machines)
        await waitFor(`${machine} routes to ${name}`, async () => {
          const { code, errors } = await lab.curlAt(machine, `http://${name}.example.org`, "--fail");
          return code === 0 || notYet(errors);
        });
  }

  beforeAll(async () => {
    lab = await IngressLab.up("sleep", 3);
    ({ fleet } = lab);
    await Promise.all([
      lab.pushProxy(),
      pushExampleImages(fleet, { "library/busybox:1.37": { settings: [] } }),
    ]);
    await fleet.text(
      "n1",
      "add",
      "ingress",
      "mail=ann@example.org",
      ...lab.authorityParameters,
      "--timeout",
      "2m",
    );
    const everywhere = { name: "client", place: { everywhere: true } };
    await lab.apply({ ...site, ...everywhere });
    for (const service of services) await lab.apply(manifestOf(service));
    await untilRouted();
  });
  afterAll(async () => lab?.down());

  test("the guide's example sleeps, and wakes for a request", async () => {
    const page = await Bun.file(join(import.meta.dir, "../../docs/guides/scale-to-zero.md")).text();
    const [manifest = "", apply = "", ps = "", curl = ""] = page
      .matchAll(/^```\w+\n([^]*?)\n```$/gm)
      .map(([, text]) => text);
    await Bun.write(join(fleet.directory, "hello.yaml"), manifest);
    const type = (line: string) =>
      fleet.lab(
        "exec",
        "n2",
        "--",
        "bash",
        "-c",
        `cd "$0" && PATH=$1:$PATH && ${line}`,
        fleet.directory,
        dirname(binaryPath),
      );
    await type(apply);
    await waitFor("ps shows the sleep", async () => /hello .*asleep/.test(await type(ps)));
    expect(await type(curl)).toBe("hello\n");
    await waitFor("the events show the wake", async () =>
      /asleep[^]*awake/.test(await type("muster events hello")),
    );
    await type("muster delete hello --wait");
  });

  test("no request at a random moment fails by name, port or ingress, while every agent restarts", async () => {
    for (const { name } of services) await untilStatus(name, "asleep");
    const rng = createRng(runSeed);
    // The pauses between bursts are around the time at which a replica falls asleep.
    const timesOf = (): number[] => {
      let burstAt = 0;
      return Array.from({ length: rounds(21, 125) }, () => (burstAt += 800 + rng.int(2_000))).flatMap((at) =>
        Array.from({ length: 4 }, () => at + rng.int(100)),
      );
    };
    const requests = Promise.all(services.map((service) => request(service, timesOf())));
    await untilStatus("port-stop", undefined);
    for (const machine of fleet.machines) {
      await fleet.lab("kill-agent", machine);
      await fleet.lab("start-agent", machine);
      await fleet.untilAllAlive();
      await untilStatus("port-stop", "asleep");
    }
    const results = (await requests).flat();
    expect(results.filter((result) => result !== "ok")).toEqual([]);
    expect(results.length).toBeGreaterThanOrEqual(500);
    for (const { name } of services)
      expect(await replicaOf(name)).toMatchObject({ ready: true, restarts: 0 });
  });

  test("a download and a silent WebSocket keep their replicas awake", async () => {
    const names = ["port-stop", "ingress-stop"];
    for (const name of names) await untilStatus(name, "asleep");
    // The server ends both streams with a goodbye when it gets its stop signal.
    const script = `
      const socket = new WebSocket("ws://${addressOf("n2")}/socket", { headers: { host: "ingress-stop.example.org" } });
      socket.onclose = ({ reason }) => (console.log("closed", reason), process.exit());
      await new Promise((resolve) => (socket.onopen = resolve));
      let ticks = 0;
      for await (const chunk of (await fetch("http://${addressOf("n3")}:8102/events")).body) if (++ticks === 25) break;
      socket.onmessage = ({ data }) => (console.log(data), process.exit());
      socket.send(ticks + " ticks");`;
    const { out, errors } = await run(lab.asClient(process.execPath, "-e", script), { no_proxy: "*" });
    expect(out + errors).toBe("25 ticks\n");
    for (const name of names) await untilStatus(name, "asleep");
  });

  test.if(isLong)("inspect names the ingress when a monitor keeps a replica awake through it", async () => {
    await waitFor("inspect names the client", async () => {
      await lab.curlAt("n2", "http://ingress-freeze.example.org", "--fail");
      const text = await fleet.text("n1", "inspect", "ingress-freeze");
      return /kept awake by .* from muster\/entrance .* to port 8080/.test(text) || notYet(text);
    });
  });

  test.if(isLong)("a wake waits for an application that listens on loopback behind a proxy", async () => {
    const application = "sleep 2; echo hello >/www/index.html; httpd -p 127.0.0.1:3000 -h /www";
    await lab.apply({
      ...{
        name: "proxied",
        image: "busybox:1.37",
        init: true,
        mounts: ["tmpfs:/www:1Mi"],
        ports: ["8300:80"],
      },
      command: ["sh", "-c", `(${application}) & exec nc -ll -p 80 -e nc 127.0.0.1 3000`],
      scale: { min: 0, idle: "5s" },
    });
    const get = async () =>
      (await run(lab.asClient("curl", "-s", `http://${addressOf("n1")}:8300`), { no_proxy: "*" })).out;
    await waitFor("the application serves", async () => (await get()) === "hello\n");
    await untilStatus("proxied", "asleep");
    expect(await get()).toBe("hello\n");
    await fleet.text("n1", "delete", "proxied", "--wait");
  });

  test("exec wakes a replica from every machine", async () => {
    for (const machine of fleet.machines)
      for (const name of ["name-stop", "name-freeze"]) {
        await untilStatus(name, "asleep");
        expect(await fleet.text(machine, "exec", name, "--", "/bun", "-p", "process.env.V")).toBe("1\n");
      }
  });

  test("a single datagram wakes a UDP server, and gets its response", async () => {
    const echo =
      "await Bun.udpSocket({ port: 5300, socket: { data: (own, ...packet) => own.send(...packet.slice(0, 3)) } })";
    await lab.apply({
      ...site,
      ...{ name: "echo", probes: undefined, init: true },
      ...{
        entrypoint: ["/bun", "-e", echo],
        command: undefined,
        ports: ["5300:5300/udp"],
        scale: { min: 0, idle: "1s" },
      },
    });
    await untilStatus("echo", "asleep");
    const script = `const socket = await Bun.udpSocket({ socket: { data: (_, data) => (console.log(String(data)), process.exit()) } });
      socket.send("ping", 5300, "${addressOf("n2")}");`;
    expect((await run(lab.asClient("timeout", "100", process.execPath, "-e", script))).out).toBe("ping\n");
  });

  test("a program that does not listen within wait gives its client an error, and ps the reason", async () => {
    await lab.apply({
      ...{ name: "once", image: fleet.image, ports: ["8200:80"], mounts: ["data:/data"], init: true },
      command: ["sh", "-c", "mkdir /data/started && exec httpd -f -p 80; exec sleep 3600"],
      scale: { min: 0, idle: "1s", wait: "3s" },
    });
    await untilStatus("once", "asleep");
    const couldNotConnect = 7;
    expect((await lab.curl("--max-time", "100", `http://${addressOf("n1")}:8200`)).code).toBe(
      couldNotConnect,
    );
    await untilStatus("once", "timed-out");
    expect(await fleet.text("n1", "ps")).toMatch(/once .*nothing is listening on port 80/);
  });

  test.if(isLong)(
    "sleeping replicas move in a drain, and clients outlast the death of their machine",
    async () => {
      for (const name of ["once", "echo"]) await fleet.text("n1", "delete", name, "--yes", "--wait");
      const others = ["n1", "n2"];
      for (const machine of others) await fleet.text("n1", "node", "cordon", machine);
      for (const machine of others) await fleet.text("n1", "node", "drain", machine);
      for (const { name } of services) {
        await waitFor(`${name} is on n3`, async () => (await replicaOf(name)).nodeName === "n3");
        await untilStatus(name, "asleep");
      }
      for (const machine of others) await fleet.text("n1", "node", "uncordon", machine);
      await fleet.untilExactly("n1", "client", 3);
      await untilRouted();
      for (const { name } of services) await untilStatus(name, "asleep");
      await fleet.lab("kill", "n3");
      const times = Array.from({ length: 12 }, (_, index) => index * 500);
      const results = await Promise.all(services.map((service) => request(service, times, others)));
      expect(results.flat()).toEqual(services.flatMap(() => times.map(() => "ok")));
    },
  );
});
