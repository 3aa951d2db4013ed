/** A Compose file that the release before took, beside a machine of that release. */
import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { protocolVersions } from "../../../model/protocol.ts";

const file = `
name: shop
services:
  web:
    image: web
    ports: [{ target: 80, published: 8080, mode: host }]
    healthcheck: { test: [CMD, exit, "0"], interval: 5s }
  store:
    image: web
    volumes: ["data:/data:ro"]
    healthcheck: { test: [CMD, exit, "0"], interval: 5s, timeout: 30s }
    deploy: { update_config: { order: start-first } }
volumes: { data: {} }
`;

test("it is applied as that release reads it until the last machine is upgraded, and not again for one that joins late", async () => {
  const node = await createMemoryNode();
  const { world } = node;
  const other = world.addNode();
  const start = async (versions: readonly [number, number]): Promise<void> => {
    if (other.agent !== undefined) world.killAgent(other);
    other.protocolVersions = versions;
    await world.startAgent(other);
    await waitFor(
      "the other node's version is known",
      () => node.agent.fleet.nodes().find(({ self }) => !self)?.protocol === versions[1],
    );
  };
  const specOf = async (name: string): Promise<unknown> =>
    JSON.parse((await node.muster(`inspect shop/${name} --json`)).out).spec;
  const checked = (periodMs: number, timeoutMs: number) => ({
    template: { containers: [{ probes: { readiness: { periodMs, timeoutMs } } }] },
  });
  try {
    await start([1, 2]);
    const applied = await node.muster("apply -f -", file);
    expect(applied.code).toBe(0);
    expect(applied.errors).toMatch(/held back by the earlier release on \w+: .*; mode: host\. Apply again/);
    expect(applied.errors).toContain("; order: start-first. Apply again");
    expect([await specOf("web"), await specOf("store")]).toMatchObject([
      checked(5_000, 5_000),
      checked(30_000, 30_000),
    ]);
    expect((await node.muster("plan -f -", file)).code).toBe(0);
    const byName = "{name: db, image: web, probes: {readiness: {exec: [exit], period: 1s, timeout: 2s}}}";
    expect((await node.muster("apply -f -", byName)).errors).toContain("runs an earlier release");

    await start(protocolVersions);
    expect((await node.muster("apply -f -", file)).errors).not.toContain("held back");
    const upgraded = { ...checked(5_000, 30_000), update: { order: "start-first" } };
    expect(await specOf("store")).toMatchObject(upgraded);

    await start([1, 2]);
    expect((await node.muster("apply -f -", file)).errors).toContain("runs an earlier release");
    expect(await specOf("store")).toMatchObject(upgraded);
  } finally {
    await node.close();
  }
});
