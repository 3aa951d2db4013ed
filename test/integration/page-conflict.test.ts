/** Renders a conflict in the web dashboard, with Chromium and a simulated machine. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { valueOf } from "../../src/model/problems/problem.ts";
import { lostSpec } from "../../src/node/bootstrap/discarded-changes.ts";
import { Browser, linkOf } from "../e2e/browser.ts";
import { createMemoryNode } from "../memory-node.ts";
import { hasPrograms } from "./machine-needs.ts";

test.skipIf(!hasPrograms("the web dashboard", ["chromium"]))("the start page shows a conflict", async () => {
  await using stack = new AsyncDisposableStack();
  const node = stack.adopt(await createMemoryNode(), (one) => one.close());
  await node.muster("run web --name web --wait");
  const key = { namespace: "default", name: "web" };
  const { deployments } = node.agent;
  const lost = lostSpec({ ...valueOf(await deployments.inspect(key)).spec, replicas: 4 }, 1);
  valueOf(await deployments.change(key, { requestId: "lost" }, { kind: "hold", epoch: 1, lost }));

  const main = join(import.meta.dir, "../../src/main.ts");
  const command = [process.execPath, main, "ui", "--web", "--socket", node.socketPath];
  const server = stack.use(Bun.spawn(command, { stdio: ["pipe", "pipe", "pipe"] }));
  const browser = stack.adopt(await Browser.start(), (one) => one.close());
  const page = await browser.open(await linkOf(server));
  expect(await page.locator("main", { hasText: "conflict" }).innerText()).toMatch(/Conflict: .*4 replicas/);
});
