/** Tests of attach, cp and resource usage from any node of a fleet. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

interface Rate {
  readonly name: string;
  readonly replica: number;
  readonly node: string;
  readonly cpuMillis: number;
  readonly memoryBytes: number;
  readonly memoryLimitBytes: number;
  readonly pids: number;
}

describe.skipIf(missing.length > 0)("streams", () => {
  let fleet: Fleet;
  let here = "";
  beforeAll(async () => {
    fleet = await Fleet.shared("streams");
    here = join(fleet.directory, "streams");
    mkdirSync(here);
  });
  afterAll(async () => {
    await fleet?.down();
  });

  // The stop timeout is short because a shell that runs as PID 1 ignores SIGTERM without a handler.
  const apply = async (name: string, fields: object): Promise<void> => {
    const file = join(here, `${name}.json`);
    writeFileSync(file, JSON.stringify({ name, stopTimeout: "1s", ...fields }));
    await fleet.text("n1", "apply", "-f", file, "--wait");
  };

  test("a program with stdin responds to attach from any node, and keeps running", async () => {
    await apply("echo", {
      image: fleet.image,
      replicas: 2,
      stdin: true,
      entrypoint: ["/bin/sh"],
      command: ["-c", "exec cat"],
    });
    for (const machine of fleet.machines)
      for (const replica of [0, 1]) {
        const child = fleet.start(machine, "attach", `echo/${replica}`);
        child.stdin.write(`over there ${machine}\n`);
        await child.stdin.flush();
        const reader = child.stdout.getReader();
        const { value } = await reader.read();
        expect(Buffer.from(value ?? []).toString()).toBe(`over there ${machine}\n`);
        child.kill("SIGINT");
        expect(await child.exited).toBe(0);
      }
    await fleet.untilExactly("n1", "echo", 2);
    for (const { restarts } of (await fleet.inspect("n1", "echo")).replicas) expect(restarts).toBe(0);
  });

  test("a terminal session forwards keys and size, and the detach keys close it", async () => {
    await apply("shell", {
      image: fleet.image,
      stdin: true,
      tty: true,
      entrypoint: ["/bin/sh"],
      command: [],
    });
    const [machine = "n1"] = fleet.machines.toReversed();
    let said = "";
    const child = Bun.spawn([binaryPath, "attach", "shell"], {
      env: { ...process.env, ...fleet.environment(machine) },
      terminal: {
        cols: 91,
        rows: 33,
        data: (_terminal, data) => void (said += Buffer.from(data).toString()),
      },
    });
    await waitFor("attached", async () => said.includes("control-P control-Q") || notYet(said));
    child.terminal?.write("stty size; echo $((6 * 7))\n");
    await waitFor("the shell has responded", async () => /33 91\r\n42\r\n/.test(said) || notYet(said));
    child.terminal?.write(Uint8Array.of(16, 17));
    expect(await child.exited).toBe(0);
    const view = await fleet.inspect("n1", "shell");
    expect(view.replicas[0]).toMatchObject({ phase: "running", restarts: 0 });
  });

  test("files can be copied to and from every replica through every node", async () => {
    mkdirSync(join(here, "site/deep"), { recursive: true });
    writeFileSync(join(here, "site/deep/page"), "a page\n");
    writeFileSync(join(here, "site/run"), "#!/bin/sh\necho ran\n", { mode: 0o750 });
    writeFileSync(join(here, "site/big"), Buffer.alloc(5_000_000, "big "));
    for (const machine of fleet.machines)
      for (const replica of [0, 1]) {
        const place = `echo/${replica}`;
        await fleet.text(machine, "cp", join(here, "site"), `${place}:/tmp/${machine}`);
        expect(await fleet.text(machine, "exec", place, "--", `/tmp/${machine}/run`)).toBe("ran\n");
        const back = join(here, `back-${machine}-${replica}`);
        const answer = await fleet.json<{ archiveBytes: number }>(
          machine,
          "cp",
          `${place}:/tmp/${machine}`,
          back,
        );
        expect(answer.archiveBytes).toBeGreaterThan(5_000_000);
        expect(readFileSync(join(back, "deep/page"), "utf8")).toBe("a page\n");
        expect(readFileSync(join(back, "big")).equals(Buffer.alloc(5_000_000, "big "))).toBe(true);
        expect(statSync(join(back, "run")).mode & 0o777).toBe(0o750);
      }
    await fleet.text("n1", "cp", "echo/0:/tmp/n1/run", here);
    expect(readFileSync(join(here, "run"), "utf8")).toContain("echo ran");
    const refused = await fleet.on("n1", "cp", "echo/1:/no/such", here);
    expect(refused.code).toBe(1);
    expect(refused.errors).toContain("there is no /no/such");
    const elsewhere = await fleet.on("n1", "cp", join(here, "run"), "echo/1:/no/such/place");
    expect(elsewhere.code).toBe(1);
    expect(elsewhere.errors).toContain("there is no directory /no/such");
  });

  test("cp reads and writes an archive on stdin and stdout", async () => {
    const archive = await Bun.$`tar --create --file=- --directory=${join(here, "site")} run`.quiet();
    const input = archive.stdout.toString("latin1");
    expect((await fleet.withInput("n1", input, "cp", "-", "echo/1:/tmp")).code).toBe(0);
    const out = await fleet.on("n2", "cp", "echo/1:/tmp/run", "-");
    expect(out.out).toContain("echo ran");
  });

  test("every node reports the resource usage of replicas and machines", async () => {
    await apply("busy", {
      image: fleet.image,
      resources: { memory: "64Mi" },
      entrypoint: ["/bin/sh"],
      command: ["-c", "while :; do :; done"],
    });
    for (const machine of fleet.machines) {
      let rates: readonly Rate[] = [];
      // On a loaded machine, the replica may get little CPU during the half second that is measured.
      await waitFor("the replica uses CPU", async () => {
        rates = await fleet.json<readonly Rate[]>(machine, "stats", "busy");
        return (rates[0]?.cpuMillis ?? 0) > 20 || notYet(JSON.stringify(rates));
      });
      expect(rates).toMatchObject([
        { name: "busy", replica: 0, memoryLimitBytes: 64 * 1024 * 1024, pids: 1 },
      ]);
      expect(rates[0]?.memoryBytes).toBeGreaterThan(0);
    }
    // A reading omits a machine that takes more than a second to respond.
    await waitFor("stats lists echo/1", async () => {
      const table = await fleet.text("n2", "stats", "-A");
      expect(table).toMatch(/^REPLICA +CONTAINER +NODE +CPU/);
      return /^echo\/1 /m.test(table) || notYet(table);
    });
    // In the shared lab, a replica of another test file may be the busiest for a moment.
    await waitFor("top lists all machines, and busy as the first replica", async () => {
      const top = await fleet.json<{ nodes: readonly { node: string }[]; replicas: readonly Rate[] }>(
        "n1",
        "top",
      );
      const machines = top.nodes.map(({ node }) => node).join();
      return (machines === "n1,n2,n3" && top.replicas[0]?.name === "busy") || notYet(JSON.stringify(top));
    });
    expect(await fleet.text("n1", "top")).toMatch(/^NODE +CPU +CORES/);
    await fleet.text("n1", "delete", "busy", "--wait");
  });

  test("following the logs of a deployment that was just created returns all lines", async () => {
    const script = "echo here; exec sleep 1000";
    await fleet.text(
      "n1",
      "run",
      fleet.image,
      "--name",
      "soon",
      "--stop-timeout",
      "0s",
      "--",
      "/bin/sh",
      "-c",
      script,
    );
    const child = fleet.start("n2", "logs", "-f", "soon/0");
    const { value } = await child.stdout.getReader().read();
    expect(Buffer.from(value ?? []).toString()).toBe("here\n");
    child.kill("SIGINT");
    expect(await child.exited).toBe(0);
    await fleet.text("n1", "delete", "soon", "--wait");
  });
});
