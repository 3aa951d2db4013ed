import { afterAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { singleContainer } from "../../model/deployment/template.ts";
import { createFleet } from "./bootstrap-fleet.ts";
import { markIdentityAsClone, loadIdentity, saveIdentity } from "./identity.ts";
import { deleteRestored, readRestored, restoredFiles } from "./pending-restore.ts";

const data = mkdtempSync(join(tmpdir(), "muster-restored-"));
afterAll(() => rmSync(data, { recursive: true }));

test("the pending restore is saved with the identity, and a killed writer's files are removed", async () => {
  const half = join(data, "identity.0123456789ab");
  mkdirSync(half);
  writeFileSync(join(half, "fleet-key.pem"), "half of it");
  const spec = { namespace: "n", name: "web", replicas: 1, template: singleContainer({ image: "web:1" }) };
  const restored = { deployments: [{ epoch: 3, spec }], missing: ["n/db"], addresses: ["10.0.0.1:7946"] };
  expect(readRestored(data)).toBeUndefined();
  const saved = saveIdentity(data, await createFleet({ name: "f" }), restoredFiles(restored));
  expect(readdirSync(data)).toEqual(["identity"]);
  expect(readRestored(data)).toEqual(restored);
  deleteRestored(data);
  expect(readRestored(data)).toBeUndefined();
  expect(await loadIdentity(data)).toEqual(saved);
});

test("a cloned machine refuses to start and explains how to fix it", async () => {
  markIdentityAsClone(data, "10.0.0.1:7440");
  const refusal = await loadIdentity(data).catch((error: unknown) => String(error));
  expect(refusal).toContain("a copy of the one at 10.0.0.1:7440");
  expect(refusal).toContain(`remove ${join(data, "identity")}`);
  rmSync(join(data, "identity", "copy-of"));
  expect(await loadIdentity(data)).toBeDefined();
});
