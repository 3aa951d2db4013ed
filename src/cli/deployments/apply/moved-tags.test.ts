/** Tests of `plan`, `apply` and `restart` after a tag was pushed again, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
  push(1);
});
afterEach(() => node.close());

const file = (more = ""): string => `{name: web, image: web, update: {order: stop-first}, ${more}}`;

function push(number: number): void {
  const config = { entrypoint: ["/web"], command: [], workingDirectory: "/", user: "" };
  node.world.registry.publish("web", { ...config, env: [`BUILD=${number}`] });
}

function build(): string {
  const running = node.world
    .node(1)
    .machine.all()
    .filter(({ status }) => status.phase === "running");
  return running.flatMap(({ spec }) => spec.env.filter((line) => line.startsWith("BUILD="))).join();
}

async function buildAfter(text: string, input?: string): Promise<string> {
  expect((await node.muster(`${text} --wait`, input)).code).toBe(0);
  return build();
}

test("a moved tag is reported, is pulled only on request, and the previous image is kept for undo", async () => {
  await buildAfter("apply -f -", file());
  push(2);
  const note = /web now points to another image \(\w{12}, not \w{12}\); use --pull always to deploy it/;
  expect(await node.muster("plan -f -", file())).toMatchObject({ code: 0, out: expect.stringMatching(note) });
  const applied = await node.muster("apply -f -", file());
  expect([applied.out, applied.errors]).toEqual([
    "default/web: unchanged, 1 replica\n",
    expect.stringMatching(note),
  ]);
  expect((await node.muster("plan -f - --pull always", file())).out).toMatch(
    /change, 1 replica replaced\n {2}digest of web: \w{12} -> \w{12}\n/,
  );
  expect(await buildAfter("apply -f - --pull always", file())).toBe("BUILD=2");
  expect((await node.muster("apply -f - --pull always", file())).out).toContain("unchanged");
  expect((await node.muster("image prune --all")).out).not.toContain("web");
  expect((await node.muster("rollout history web")).out.match(/web \(\w{12}\)/g)).toHaveLength(2);
  node.world.registry.isReachable = false;
  expect(await buildAfter("rollout undo web")).toBe("BUILD=1");
  // On the node, the tag points to the newer image.
  expect(await buildAfter("apply -f -", file("env: {A: b}"))).toBe("BUILD=1");
});

test("restart keeps the image unless --pull is given or the tag was pulled manually", async () => {
  await buildAfter("apply -f -", file());
  push(2);
  expect(await buildAfter("restart web")).toBe("BUILD=1");
  expect(await buildAfter("restart web --pull always")).toBe("BUILD=2");
  push(3);
  await node.muster("image pull web");
  expect(await buildAfter("restart web")).toBe("BUILD=3");
  expect((await node.muster("restart web/0 --pull always")).errors).toContain(
    "--pull cannot be used with a single replica",
  );
});

test("with pull: always, apply and restart pull automatically and tolerate an unreachable registry", async () => {
  const always = file("pull: always");
  await buildAfter("apply -f -", always);
  push(2);
  expect(await buildAfter("apply -f -", always)).toBe("BUILD=2");
  push(3);
  expect(await buildAfter("restart web")).toBe("BUILD=3");
  node.world.registry.isReachable = false;
  expect(await node.muster("apply -f -", always)).toMatchObject({
    out: "default/web: unchanged, 1 replica\n",
    errors: expect.stringContaining("cannot check which image web points to"),
  });
  expect(await buildAfter("restart web")).toBe("BUILD=3");
});

test("with pull: never, no registry is queried", async () => {
  await node.muster("image pull web");
  await buildAfter("apply -f -", file("pull: never"));
  push(2);
  const applied = await node.muster("apply -f - --pull always", file("pull: never"));
  expect([applied.out, applied.errors.includes("points to")]).toEqual([
    "default/web: unchanged, 1 replica\n",
    false,
  ]);
});

test.each([
  ["pull: always", ""],
  ["pull: missing", " --pull always"],
])(
  "with %s%s, a loaded image covers an outage, and later updates come from the registry",
  async (pull, flag) => {
    const { registry } = node.world;
    const apply = `apply -f -${flag}`;
    await buildAfter(apply, file(pull));
    const archive = (await node.muster("image save web")).out.replace("BUILD=1", "BUILD=loaded");
    const load = async () => expect((await node.muster("image load -", archive)).code).toBe(0);
    registry.isReachable = false;
    await load();
    expect(await buildAfter(apply, file(pull))).toBe("BUILD=loaded");
    expect((await node.muster(apply, file(pull))).errors).toContain("using the loaded image");
    registry.isReachable = true;
    push(2);
    expect(await buildAfter(apply, file(pull))).toBe("BUILD=2");
    registry.isReachable = false;
    expect(await buildAfter("restart web")).toBe("BUILD=2");
    expect(await buildAfter(apply, file(`${pull}, env: {A: b}`))).toBe("BUILD=2");
    await load();
    expect(await buildAfter("restart web")).toBe("BUILD=loaded");
  },
);
