import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const out = async (text: string, input?: string): Promise<string> => {
  const ran = await node.muster(text, input);
  expect(ran).toMatchObject({ code: 0 });
  return ran.out;
};

/**
 * Returns a manifest with the given replica count per deployment name. Each replica requests 100m CPU by
 * default.
 */
const file = (replicas: Readonly<Record<string, number>>, cpu = "100m"): string =>
  Object.entries(replicas)
    .map(([name, count]) => `{ name: ${name}, image: web, replicas: ${count}, resources: { cpu: ${cpu} } }`)
    .join("\n---\n");

const declared = async (): Promise<string> => {
  const views = await new MusterClient(node.socketPath).deployments("shop");
  return views
    .filter(isKnown)
    .filter(({ status }) => status === "active")
    .map(({ name, desired }) => `${name} ${desired}`)
    .join(", ");
};

test("a quota can be set before the first deployment, changed one limit at a time, and removed", async () => {
  expect(await out("namespace quota shop --cpu 4 --memory 8G --replicas 20")).toBe(
    "shop: cpu 0 of 4, memory 0 of 8G, replicas 0 of 20\n",
  );
  await out("run web -n shop --name web --cpu 500m --memory 64Mi");
  expect(await out("namespace quota shop --memory none --replicas 5")).toBe(
    "shop: cpu 500m of 4, replicas 1 of 5\n",
  );
  expect(await out("namespace quota shop --cpu 4")).toEndWith(", unchanged\n");
  expect(await out("namespace ls")).toMatch(/^shop +closed +1 +500m of 4 +- +1 of 5$/m);
  expect(await out("namespace quota shop")).toMatch(/^web +500m +64Mi +1$/m);
  expect(await out("namespace open shop")).toStartWith("shop: open");
  expect(await out("namespace quota shop --none")).toBe("shop: no quota\n");
  expect(await out("namespace ls")).not.toContain("CPU");
  for (const text of ["--none --cpu 1", "--cpu much", "--replicas 1.5", "--memory 8g"])
    expect(await node.muster(`namespace quota shop ${text}`)).toMatchObject({ code: 2 });
});

test("run, scale and undo respect the quota, and changes that add nothing pass even above it", async () => {
  await out("apply -n shop -f - --wait", file({ web: 2 }, "300m"));
  await out("apply -n shop -f - --wait", file({ web: 2 }));
  await out("run web -n shop --name free");
  const lowered = await node.muster("namespace quota shop --cpu 100m");
  expect(lowered.out).toBe("shop: cpu 200m+ of 100m\n");
  expect(lowered.errors).toMatch(/above its quota of cpu[^]*without a limit.*: free\n/);
  const refusals = {
    "scale shop/web 3": "cpu: web asks for 100m more, with 200m in use (web 200m) and a quota of 100m",
    "rollout undo shop/web": "web asks for 400m more",
    "rollout undo shop/web --to 1": "web asks for 400m more",
    "rollout undo shop/web --to 9": "has no earlier version 9",
    "scale shop/free 2": "cpu: free would get more replicas without a limit",
    "run web -n shop --name other": "give each container, init containers too, a limit of cpu",
    "run web -n shop --name web --cpu 1": "already exists",
    "scale shop/nobody 2": "there is no deployment",
  };
  for (const [text, output] of Object.entries(refusals))
    expect(await node.muster(text)).toMatchObject({ code: 1, errors: expect.stringContaining(output) });
  await out("apply -n shop -f -", file({ web: 4 }, "50m"));
  for (const text of ["restart shop/free", "scale shop/web 3", "run web --name elsewhere"]) await out(text);
  expect(await declared()).toBe("free 1, web 3");
});

test("plan reports an exceeded quota, and apply is all-or-nothing regardless of the order in the file", async () => {
  await out("namespace quota shop --replicas 4");
  const command = (verb: string): string => `${verb} -n shop -f - --application shop`;
  for (const verb of ["plan", "apply"])
    expect(await node.muster(command(verb), file({ a: 1, b: 2, c: 2 }))).toMatchObject({
      code: 1,
      errors: expect.stringContaining(
        "replicas: a, b, c ask for 5 more, with nothing in use and a quota of 4",
      ),
    });
  expect(await declared()).toBe("");
  await out(command("apply"), file({ a: 1, b: 3 }));
  await out(command("apply"), file({ a: 3, b: 1 }));
  expect(await declared()).toBe("a 3, b 1");
  const renamed = file({ b: 2, c: 2 });
  expect(await node.muster(command("apply"), renamed)).toMatchObject({ code: 1 });
  expect(await node.muster(`${command("plan")} --prune`, renamed)).toMatchObject({ code: 5 });
  await out(`${command("apply")} --prune`, renamed);
  expect(await declared()).toBe("b 2, c 2");
});

test("a request body must have exactly one of isOpen and quota", async () => {
  const put = async (body: object): Promise<number> => {
    const request = { unix: node.socketPath, method: "PUT", body: JSON.stringify({ name: "shop", ...body }) };
    return (
      await fetch("http://muster/v1/namespaces", {
        ...request,
        headers: { "content-type": "application/json" },
      })
    ).status;
  };
  for (const body of [{}, { isOpen: true, quota: {} }, { quota: { cpu: 1 } }, { quota: { replicas: -1 } }])
    expect(await put(body)).toBe(400);
  expect(await put({ quota: { replicas: 0 } })).toBe(200);
  expect(await put({ isOpen: true })).toBe(200);
});
