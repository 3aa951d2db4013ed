/**
 * A machine that reaches nothing but an HTTP proxy joins a fleet. n2 is behind tinyproxy, and n1 has a
 * WebSocket address behind HAProxy. The long run adds n3 without such an address, and n4 with one. The long
 * run also cuts power to the relays.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run, type Ran } from "./binary.ts";
import { Fleet, stretchedTimers } from "./fleet.ts";

const host = "10.99.255.254";
const password = "Tr0ub4dor";
const proxy = `http://ann:${password}@${host}:3128`;
const machines = isLong ? ["n1", "n2", "n3", "n4"] : ["n1", "n2"];
const upWords = ["muster", "up", "--detach", ...(isLong ? [] : stretchedTimers)];

describe.skipIf(!canRun("the WebSocket lab", ["tinyproxy", "haproxy", "openssl", ...missingTools()]))(
  "a machine behind an HTTP proxy",
  () => {
    let fleet: Fleet;
    let token = "";
    const servers: Bun.Subprocess[] = [];
    const file = (name: string): string => join(fleet.directory, name);
    const logOf = (machine: string): string =>
      readFileSync(join(fleet.dataDirectory(machine), "agent.log"), "utf8");

    function exec(
      machine: string,
      words: readonly string[],
      variables: Readonly<Record<string, string>> = {},
    ): Promise<Ran> {
      const unset = Object.keys(process.env).filter((name) => /_proxy$|^SSL_CERT/i.test(name));
      return run(
        [binaryPath, "lab", "exec", "--dir", file("lab"), "--name", fleet.name, machine, "--", ...words],
        {
          ...Object.fromEntries(unset.map((name) => [name, ""])),
          ...variables,
        },
      );
    }

    async function up(machine: string, ...flags: readonly string[]): Promise<void> {
      const url =
        machine === "n3"
          ? []
          : ["--transport", "tls,websocket", "--websocket-url", `wss://${host}/${machine}`];
      expect(await exec(machine, [...upWords, ...url, ...flags])).toMatchObject({ code: 0 });
    }

    function upBehindProxy(url: string, variables: Readonly<Record<string, string>> = {}): Promise<Ran> {
      const usual = { HTTPS_PROXY: proxy, HTTP_PROXY: proxy, SSL_CERT_FILE: file("site.pem") };
      return exec("n2", [...upWords, "--log-level", "debug", "--join", url, "--invite", token], {
        ...usual,
        ...variables,
      });
    }

    async function serve(port: number, words: readonly string[], config: string): Promise<void> {
      writeFileSync(file(`${port}.conf`), `${config.replace(/^ +/gm, "")}\n`);
      const inSwitch = ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`];
      servers.push(
        Bun.spawn([...inSwitch, ...words, file(`${port}.conf`)], { stdio: ["ignore", "ignore", "ignore"] }),
      );
      await waitFor(
        `${words[0]} listens`,
        async () => (await run([...inSwitch, "bash", "-c", `: </dev/tcp/${host}/${port}`])).code === 0,
      );
    }

    /** Waits until `from` can read the job's output, which is on n2. */
    const untilLogs = (from: string): Promise<unknown> =>
      waitFor(`${from} reads the logs`, async () =>
        (await fleet.on(from, "logs", "report")).out.includes("42"),
      );

    beforeAll(async () => {
      fleet = await Fleet.up("wss", machines.length, { empty: machines });
      await mustRun([
        ...["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"],
        ...["-subj", "/CN=site", "-addext", `subjectAltName=IP:${host}`],
        ...["-keyout", file("site.pem.key"), "-out", file("site.pem")],
      ]);
      await serve(
        3128,
        ["tinyproxy", "-d", "-c"],
        `Port 3128\nListen ${host}\nTimeout 600\nConnectPort 443\nBasicAuth ann ${password}`,
      );
      await serve(
        443,
        ["haproxy", "-db", "-f"],
        `global
         maxconn 200
       defaults
         mode http
         retries 0
         timeout connect 30s
         timeout client 1m
         timeout server 1m
       frontend fleet
         bind ${host}:443 ssl crt ${file("site.pem")}
         use_backend n1 if { path /n1 }
         use_backend n4 if { path /n4 }
       backend n1
         server agent 10.99.0.1:7480
       backend n4
         server agent 10.99.0.4:7480`,
      );
      const firewall = `table inet office { chain out { type filter hook postrouting priority 0; ip daddr ${host} tcp dport 3128 accept; oifname "eth0" drop; }; }`;
      await fleet.lab("exec", "n2", "--", "nft", firewall);
      await up("n1");
      token = (await fleet.text("n1", "invite", "--reusable", "--token")).trim();
      await Promise.all(machines.slice(2).map((machine) => up(machine, "--invite", token)));
    });
    afterAll(async () => {
      for (const server of servers) server.kill("SIGKILL");
      await Promise.all(servers.map(({ exited }) => exited));
      await fleet?.down();
    });

    test.if(isLong).each([
      ["a missing password", "/n1", { HTTPS_PROXY: `${host}:3128` }, "requires a password (HTTP 407)"],
      [
        "a wrong password",
        "/n1",
        { HTTPS_PROXY: proxy.replace("@", "x@") },
        "rejected the user name or password",
      ],
      ["a forbidden port", ":8443/n1", {}, `forbids connections to ${host}:8443 (HTTP 403)`],
      ["a wrong path", "/n9", {}, "cannot reach the agent (HTTP 503)"],
      ["an unknown CA", "/n1", { SSL_CERT_FILE: "" }, `certificate of ${host} is not trusted`],
    ])("a join with %s names the cause, and not the password", async (_, path, variables, message) => {
      const { code, errors } = await upBehindProxy(`wss://${host}${path}`, variables);
      expect(code).not.toBe(0);
      expect(errors).toContain(message);
      expect(errors).not.toContain(password);
    });

    test("the machine joins at the invite's URL, runs a job, and returns its logs", async () => {
      const url = /--join (wss:\S+)/.exec(await fleet.text("n1", "invite"))?.[1] ?? "";
      expect(await upBehindProxy(url)).toMatchObject({ code: 0 });
      await fleet.untilAllAlive();
      await fleet.text(
        "n1",
        "run",
        "--name",
        "report",
        "--completions=1",
        "--constraint=node=n2",
        "--tolerate",
        "no-overlay",
        fleet.image,
        "--",
        "sh",
        "-c",
        "echo $((6 * 7))",
      );
      await untilLogs("n1");
    });

    test.if(isLong)("the machine and a member without a WebSocket address reach each other", async () => {
      await untilLogs("n3");
      await fleet.text("n2", "run", "--name", "idle", "--constraint=node=n3", fleet.image);
      await waitFor("n2 reads the logs from n3", async () =>
        (await fleet.on("n2", "logs", "idle")).out.includes("here is"),
      );
    });

    test("neither the status nor the log shows the password", async () => {
      const shown =
        JSON.stringify([await fleet.client("n2").status(), await fleet.nodes("n1")]) + logOf("n2");
      expect(shown).not.toContain(password);
      expect(shown).not.toContain(btoa(`ann:${password}`));
    });

    test.if(isLong)("the machine stays a member while each of its relays loses power", async () => {
      const before = fleet.containers("idle").map(({ container }) => container);
      for (const relay of ["n1", "n4"]) {
        await fleet.lab("kill", relay);
        await fleet.untilDead("n2", relay);
        await untilLogs("n3");
        await fleet.lab("start", relay);
        await fleet.lab("kill-agent", relay);
        await up(relay);
        await fleet.untilAllAlive();
      }
      expect(fleet.containers("idle").map(({ container }) => container)).toEqual(before);
    });

    test.if(isLong)(
      "the machine returns after a restart of its agent, and is declared dead after a power loss",
      async () => {
        await fleet.lab("kill-agent", "n2");
        expect(await upBehindProxy(`wss://${host}/n1`)).toMatchObject({ code: 0 });
        await fleet.untilAllAlive();
        await untilLogs("n3");
        await fleet.lab("kill", "n2");
        await fleet.untilDead("n3", "n2");
      },
    );
  },
);
