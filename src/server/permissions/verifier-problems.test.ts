import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { ingressName, verifierProblemPrefix } from "../../model/ingress/status.ts";
import { programCaller } from "../../model/permissions/program.ts";
import { problemTtlMs } from "../../model/problems/reported-problems.ts";

const node = await createMemoryNode();
const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
const ingress = userAt(node, programCaller({ deployment: ingressName, replica: 0, api: "read" }));
afterAll(async () => {
  await Promise.all([editor, ingress].map((user) => user.close()));
  await node.close();
});

test("an editor sees the ingress's problem with the verifier of the editor's own deployment, and no other", async () => {
  const hosts = [{ host: "a.test", port: 80, auth: { service: "sso/proxy", port: 80 } }];
  const apply = () =>
    editor.muster("apply -n shop -f - --wait", JSON.stringify({ name: "web", image: "web", hosts }));
  await node.muster("apply -n muster -f - --wait", "{name: entrance, image: web}");
  await apply();
  const problems = [
    { id: `${verifierProblemPrefix("shop/web")}1`, message: "sso/proxy hangs", next: "check port 4180" },
    { id: `${verifierProblemPrefix("shop/web2")}1`, message: "hidden" },
    { id: "reload", message: "hidden" },
  ];
  await ingress.client.reportProblems({ problems, ttlMs: problemTtlMs.max });
  const shown = async (command: string) => (await editor.muster(`${command} -n shop`)).out;
  await waitFor("ps shows the problem", async () => (await shown("ps")).includes("problem: sso/proxy hangs"));
  expect(await shown("inspect web")).toMatch(/problem: +sso\/proxy hangs\nnext:? +check the verifier's/);
  expect(await shown("inspect web --json")).not.toMatch(/hidden|port 4180/);
  expect((await apply()).code).toBe(0);

  await ingress.client.reportProblems({ problems: [] });
  await waitFor("the problem has cleared", async () => !(await shown("ps")).includes("problem"));
});
