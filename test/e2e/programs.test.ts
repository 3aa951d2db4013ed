/**
 * Tests of programs and their API sockets in real containers. The stand-in for the Python image has Debian's
 * Python and curl.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";

const python = "/usr/bin/python3";
const missing = [...missingTools(), ...[python, "curl"].filter((program) => Bun.which(program) === null)];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const image = "python:3.13-alpine";
const idle = ["sh", "-c", "trap 'exit 0' TERM; while :; do sleep 3600 & wait $!; done"];
const querySelf = 'curl -sSf --unix-socket "$MUSTER_SOCKET" http://muster/v1/self';

describe.skipIf(missing.length > 0)("programs", () => {
  let fleet: Fleet;
  const muster = (...words: readonly string[]) => fleet.text("n1", ...words);
  const inside = (name: string, script: string) =>
    muster("exec", `shop/${name}/0`, "--", "sh", "-ec", script);
  /** The program sends a request as soon as it starts. */
  const start = (name: string, ...flags: readonly string[]) =>
    muster(
      ...["run", image, "-n", "shop", "--name", name, "--api", "self", "--user", "1000", "--wait", ...flags],
      ...["--", "sh", "-c", `${querySelf}; echo; exec "$@"`, "first", ...idle],
    );
  const untilLogged = (name: string, words: string) =>
    waitFor(`${name} logs ${words}`, async () => {
      const { out, errors } = await fleet.on("n1", "logs", name);
      return out.includes(words) || notYet(out + errors);
    });
  async function restartAgent(): Promise<void> {
    await fleet.lab("kill-agent", "n1");
    await fleet.lab("start-agent", "n1");
  }

  beforeAll(async () => {
    fleet = await Fleet.up("progr", 1);
    const library = (await mustRun([python, "-c", "import os; print(os.path.dirname(os.__file__))"])).trim();
    const trees = readdirSync(library)
      .filter((name) => /\.py$|^(collections|email|encodings|http|json|lib-dynload|re|urllib)$/.test(name))
      .map((name) => join(library, name));
    await pushExampleImages(fleet, {
      [`library/${image}`]: {
        ...{ programs: { python3: python, curl: "curl" }, trees, mounted: [binaryPath] },
        settings: ["env=PYTHONHOME=/usr"],
      },
    });
  });
  afterAll(async () => {
    await fleet?.down();
  });

  const kinds = [
    ["plain", "runc", ["--read-only"]],
    ["shifted", "crun", ["--user-namespace"]],
    ["sandbox", "runsc", ["--runtime", "runsc"]],
  ] as const;
  const usable = kinds.filter(([, runtime]) => Bun.which(runtime) !== null);

  test.each(usable)(
    "%s: any user has the socket from the start, in a read-only directory",
    async (name, _, flags) => {
      await start(name, ...flags);
      await untilLogged(`shop/${name}`, `"caller":"shop/${name}/0"`);
      const asRoot = ["exec", `shop/${name}/0`, "--user", "0", "--"];
      expect((await fleet.on("n1", ...asRoot, "touch", "/run/muster/other")).errors).toMatch(/read-only/i);
    },
  );

  test("no host account can access a program's socket", async () => {
    await muster(
      ...["apply", "-n", "shop", "--wait", "-f"],
      await written("alone.json", {
        name: "alone",
        image,
        command: idle,
        api: "self",
        guarantee: "exclusive",
      }),
    );
    expect(await inside("alone", `cat /run/muster/fencing-token; ${querySelf}`)).toContain("shop/alone/0");
    const onMachine = [
      "lab",
      "exec",
      "--dir",
      join(fleet.directory, "lab"),
      "--name",
      fleet.name,
      "n1",
      "--",
    ];
    const mounted = (await mustRun([binaryPath, ...onMachine, "findmnt", "-rno", "TARGET"]))
      .split("\n")
      .filter((path) => /^\/run\/muster-roots\/\w+\/(shifted|alone)-0-[^/]+\/(binds|trees)\/\d+$/.test(path));
    expect(mounted).not.toEqual([]);
    const sockets = join(fleet.dataDirectory("n1"), "sockets");
    const own = readdirSync(sockets).filter((name) => name !== ".agent");
    for (const directory of [...mounted, ...own.map((name) => join(sockets, name))]) {
      const look = ["test", "-S", join(directory, "muster.sock")];
      const account = ["setpriv", "--reuid=1000", "--regid=1000", "--clear-groups"];
      const codes = [[], account].map(
        async (who) => (await run([binaryPath, ...onMachine, ...who, ...look])).code,
      );
      expect(await Promise.all(codes), directory).toEqual([0, 1]);
    }
  });

  test("a host process gets the socket's host path", async () => {
    await muster(
      ...["apply", "-n", "shop", "--wait", "-f"],
      await written("bare.json", {
        name: "bare",
        runtime: "process",
        image: "none",
        command: idle,
        api: "self",
      }),
    );
    expect(await inside("bare", querySelf)).toContain("shop/bare/0");
  });

  test("the guide's curl command reports a problem, which ps shows", async () => {
    const guide = readFileSync(join(import.meta.dir, "../../docs/guides/programs.md"), "utf8");
    const [command = "false"] = /^curl .*\/v1\/self\/problems[^`]+/m.exec(guide) ?? [];
    await start("payments");
    expect(await inside("payments", command)).toContain('{"isShown":true}');
    await waitFor("ps shows the problem", async () =>
      (await muster("ps", "-n", "shop")).includes("problem: the payment provider refuses our key"),
    );
  });

  test("the sockets are back after a restart of the agent", async () => {
    const before = fleet.containers("plain").map(({ container }) => container);
    await restartAgent();
    for (const [name] of usable)
      await waitFor(`${name} gets a response`, async () => {
        const { out, errors } = await fleet.on("n1", "exec", `shop/${name}/0`, "--", "sh", "-c", querySelf);
        return out.includes(`shop/${name}/0`) || notYet(errors);
      });
    expect(fleet.containers("plain").map(({ container }) => container)).toEqual(before);
  });

  test("a script queries the leader, takes a lock, and scales its own deployment", async () => {
    await muster("namespace", "quota", "shop", "--replicas", "10");
    await start("web", "--volume", `${binaryPath}:/bin/muster:ro`);
    expect(await inside("web", "muster cohort show web")).toContain("steward");
    await inside("web", "muster lock leader -- muster scale web 2 --wait");
    expect(await muster("events", "shop/web")).toMatch(/scaled +shop\/web\/0/);
  });

  test("examples/outages reports an outage once, also across its own restart and the agent's", async () => {
    const file = join(import.meta.dir, "../../examples/outages/compose.yaml");
    const name = "outages/outages";
    await muster("apply", "-f", file, "--wait");
    await untilLogged(name, "watching");
    const probes = { readiness: { exec: ["test", "-e", "/well"], period: "1s" } };
    await muster("apply", "-f", await written("ill.json", { name: "ill", image, command: idle, probes }));
    await untilLogged(name, "default/ill has 0 of 1 replicas");
    await waitFor("the outage is stored", async () => {
      const value = await fleet.client("n1").stores.get({ namespace: "outages", name: "outages" }, "since");
      const text = new TextDecoder().decode(value?.bytes);
      return text.includes("default/ill") || notYet(text);
    });
    await muster("restart", name, "--wait");
    await untilLogged(name, "watching");
    await restartAgent();
    await waitFor("the deployment ill passes its probe", async () => {
      const { code, errors } = await fleet.on("n1", "exec", "ill", "--", "touch", "/well");
      return code === 0 || notYet(errors);
    });
    await untilLogged(name, "default/ill recovered after");
    expect(await muster("logs", name)).not.toContain("default/ill has");
  });

  async function written(name: string, manifest: object): Promise<string> {
    const path = join(fleet.directory, name);
    await Bun.write(path, JSON.stringify(manifest));
    return path;
  }
});
