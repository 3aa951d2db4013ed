import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DeploymentObserver } from "./deployment-observer.ts";
import type { Lab } from "./lab.ts";

test.each(["containers", "processes", "runtimes/vm"])(
  "a container in %s does not count for a deployment of the same name in another namespace",
  async (root) => {
    const disk = mkdtempSync(join(tmpdir(), "muster-observer-"));
    using _disk = { [Symbol.dispose]: () => rmSync(disk, { recursive: true }) };
    const ids = { shop: `web-0-${"a".repeat(16)}-0-1`, blog: `web-0-${"b".repeat(16)}-0-1` };
    for (const [namespace, id] of Object.entries(ids)) {
      const meta = { labels: { "muster.deployment": `${namespace}/web` } };
      await Bun.write(join(disk, root, "containers", id, "meta.json"), JSON.stringify(meta));
    }
    const lab = {
      machines: [{ name: "n1" }],
      isOn: () => true,
      socketOf: () => join(disk, "muster.sock"),
      containersOf: () => new Map(Object.values(ids).map((id) => [id, [process.pid]])),
    } as unknown as Lab;
    const live = new DeploymentObserver(lab, { namespace: "shop", name: "web" }).live();
    expect(live.map(({ container }) => container)).toEqual([ids.shop]);
  },
);
