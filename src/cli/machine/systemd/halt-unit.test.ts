import { expect, onTestFinished, test } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { haltUnitCommand, renewDockerDropIn, serviceIn } from "./halt-unit.ts";

test("the agent's service is found with cgroup v1 and v2, and user services are ignored", () => {
  expect(serviceIn("0::/system.slice/muster.service\n")).toBe("muster.service");
  expect(serviceIn("4:pids:/x\n1:name=systemd:/a.slice/a-b.slice/m@1.service\n0::/\n")).toBe("m@1.service");
  expect(serviceIn("0::/user.slice/user-0.slice/session-1.scope\n")).toBeUndefined();
  expect(serviceIn("0::/user.slice/user-0.slice/user@0.service/app.slice/m.service\n")).toBeUndefined();
});

test("the unit stops before the agent and the scopes, and expands nothing in its paths", () => {
  const words = haltUnitCommand({
    unit: "halt.service",
    command: ["/opt/a b/$x%n"],
    recordPath: "/run/record",
    scopes: { containers: "containers.scope", helpers: "helpers.scope" },
    service: "agent.service",
  });
  expect(words.join("\n")).toContain("--property=After=agent.service containers.scope helpers.scope ");
  expect(words).toContain('--property=ExecStop="/opt/a b/$$x%n" internal-halt /run/record');
});

test("Docker's drop-in of 0.5.0 is replaced once, and a missing one is not created", () => {
  const units = mkdtempSync(join(tmpdir(), "muster-units-"));
  onTestFinished(() => rmSync(units, { recursive: true }));
  expect(renewDockerDropIn("muster.service", units)).toBe(false);
  const path = join(units, "docker.service.d/muster.service.conf");
  mkdirSync(join(units, "docker.service.d"));
  writeFileSync(path, "ExecStartPre=-/bin/sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward' muster.service\n");
  expect(renewDockerDropIn("muster.service", units)).toBe(true);
  expect(readFileSync(path, "utf8")).toEndWith(" internal-forward\n");
  expect(renewDockerDropIn("muster.service", units)).toBe(false);
});
