/** Tests of `muster doctor` on this machine, in a fresh network namespace. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { tunnelDefaults } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, containerPrograms, networkPrograms } from "./machine-needs.ts";
import { musterCommand } from "./muster-command.ts";

const runsHere = canRun("doctor", [...networkPrograms, ...containerPrograms]);

const commandsIn = (advice: string): string => advice.slice(advice.indexOf("\n"));

/** Without systemd, the advice changes only the test's network namespace, and no file of this machine. */
const withoutSystemd = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /run && exec "$@"', "sh"];

/** Makes socket(2) fail with EACCES, as AppArmor does on Ubuntu 24.04. This machine may have no AppArmor. */
const denySockets = `sed -i 's/"linux":{/&"seccomp":${JSON.stringify({
  defaultAction: "SCMP_ACT_ALLOW",
  syscalls: [{ names: ["socket"], action: "SCMP_ACT_ERRNO", errnoRet: 13 }],
})},/' config.json`;

describe.if(runsHere)("doctor", () => {
  let directory: string;
  let leave: () => void;

  beforeEach(async () => {
    leave = await enterFreshNetwork();
    directory = mkdtempSync(join(tmpdir(), "muster-doctor-"));
  });
  afterEach(() => {
    rmSync(directory, { recursive: true, force: true });
    leave();
  });

  const doctor = async (env: Readonly<Record<string, string>> = {}) => {
    const command = [
      ...withoutSystemd,
      ...musterCommand,
      "doctor",
      "--json",
      "--data-dir",
      join(directory, "data"),
    ];
    const child = Bun.spawn(command, {
      stdio: ["ignore", "pipe", "inherit"],
      env: { ...process.env, MUSTER_CONFIG: "/dev/null", MUSTER_LISTEN: "[::]:7499", ...env },
    });
    const report: unknown = JSON.parse(await new Response(child.stdout).text());
    return { code: await child.exited, stderr: report };
  };
  test("the checks pass on this machine and leave nothing behind", async () => {
    const { code, stderr: report } = await doctor();
    expect(report).toMatchObject({ ok: true });
    expect(JSON.stringify(report)).toContain("test mount under");
    expect(code).toBe(0);
    expect(readdirSync(directory)).toEqual([]);
    expect(await run("nft", "list", "tables")).toBe("");
    expect((await run("ip", "-br", "link")).trim().split("\n").length).toBe(1);
  });

  test.if(canRun("doctor's test of crun", ["crun"])).each([
    ["ok", "a test container opened a socket", ""],
    ["warning", "containers of crun cannot open sockets: EACCES", denySockets],
    ["warning", "a test container did not run: broken", "echo broken >&2; exit 1"],
  ])("the check of crun is %s with the detail: %s", async (status, detail, script) => {
    const wrapper = `#!/bin/sh\n[ "$1" = --version ] || { :; ${script}\n}\nexec ${Bun.which("crun")} "$@"\n`;
    writeFileSync(join(directory, "crun"), wrapper, { mode: 0o755 });
    const { stderr: report } = await doctor({
      PATH: `${directory}:${process.env["PATH"]}`,
      TMPDIR: directory,
    });
    const finding = expect.objectContaining({
      check: "crun",
      status,
      detail: expect.stringContaining(detail),
    });
    expect(report).toMatchObject({ findings: expect.arrayContaining([finding]) });
    expect(readdirSync(directory)).toEqual(["crun"]);
  });

  test("a program on the agent's port fails the check and is named with its PID, and a firewall is reported", async () => {
    const server = Bun.listen({ hostname: "127.0.0.1", port: 7499, socket: { data: () => {} } });
    await run(
      "nft",
      "add table ip filter; add chain ip filter F { type filter hook forward priority 0; policy drop; }",
    );
    const { code, stderr: report } = await doctor();
    server.stop(true);
    expect(code).toBe(1);
    expect(report).toMatchObject({ ok: false });
    const text = JSON.stringify(report);
    expect(text).toContain(`7499/tcp is taken by`);
    expect(text).toContain(`(pid ${process.pid})`);
    expect(text).toContain("ip filter F");
  });

  const hintFor = async (check: string): Promise<string | undefined> => {
    const { stderr: report } = await doctor({ MUSTER_ENCRYPTION: "off" });
    const found = JSON.stringify(report).match(new RegExp(`\\{"check":"${check}"[^{}]*\\}`))?.[0];
    const finding: unknown = JSON.parse(found ?? "null");
    if (typeof finding !== "object" || finding === null) throw new Error(`nothing about ${check}`);
    return "advice" in finding ? String(finding.advice) : undefined;
  };

  const firewalls = {
    "a final iptables rule": "iptables -A FORWARD -j REJECT --reject-with icmp-host-prohibited",
    "a final ip6tables rule": "ip6tables -A FORWARD -j REJECT",
    "an iptables policy": "iptables -P FORWARD DROP",
    "a final nftables rule": `nft 'table inet wall { chain f { type filter hook forward priority 10; policy accept
      ct state established accept
      counter reject with icmpx admin-prohibited
      }; }'`,
    "a chain that the base chain jumps to": `nft 'table ip wall { chain last { log prefix "x" drop
      }; chain f { type filter hook forward priority 10; policy accept
      tcp dport 1 accept
      jump last
      }; }'`,
  };
  for (const [name, command] of Object.entries(firewalls))
    test(`${name} that blocks forwarding is detected, and the suggested command fixes it`, async () => {
      await run("sh", "-c", command);
      const advice = (await hintFor("firewall")) ?? "no advice";
      await run("sh", "-ec", commandsIn(advice));
      expect(await hintFor("firewall")).toBeUndefined();
    });

  const closed = {
    "an iptables policy": `iptables -P INPUT DROP; iptables -A INPUT -i lo -j ACCEPT
      iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
      iptables -A INPUT -p tcp -m multiport --dports 22,80 -j ACCEPT`,
    "a typical distribution's table": `nft 'table inet wall { chain in { type filter hook input priority 0; policy drop
      ct state vmap { established : accept, related : accept, invalid : drop }
      iif lo accept
      meta l4proto { icmp, ipv6-icmp } accept
      tcp dport { 22, 80-90 } accept
      }; }'`,
  };
  for (const [name, command] of Object.entries(closed))
    test(`${name} that blocks other machines is detected, and the suggested command fixes it`, async () => {
      await run("sh", "-c", command);
      const advice = (await hintFor("arrivals")) ?? "no advice";
      expect(advice).toContain(`${tunnelDefaults.port}`);
      expect(advice).toMatch(/tcp (--)?dport 7499/);
      await run("sh", "-ec", commandsIn(advice));
      expect(await hintFor("arrivals")).toBeUndefined();
    });

  test("a program that uses the tunnel port is named", async () => {
    const socket = await Bun.udpSocket({ port: tunnelDefaults.port });
    const { code, stderr: report } = await doctor();
    socket.close();
    expect(code).toBe(0);
    expect(JSON.stringify(report)).toContain(`UDP port ${tunnelDefaults.port} is taken by`);
    expect(JSON.stringify(report)).toContain(`(pid ${process.pid})`);
  });
});
