/** Tests of validating a Compose file and converting it to equivalent manifests. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";

let node: MemoryNode;
let file: string;

const project = `name: shop
services:
  web: { image: "web:\${TAG:-1}", depends_on: [my_db] }
  my_db: { image: web, restart: always, secrets: [password] }
secrets: { password: { file: ./password } }
`;

beforeEach(async () => {
  node = await createMemoryNode({ images: ["web:1"] });
  file = join(node.directory, "docker-compose.yml");
  await Bun.write(file, project);
  await Bun.write(join(node.directory, "password"), "hunter2");
});
afterEach(() => node.close());

test("compose config prints the resolved file, or its errors", async () => {
  const { out } = await node.muster(`compose config -f ${file}`);
  expect(out).toMatch(/^name: my-db\n[^]*\n---\nname: web\n[^]*image: web:1\n/);
  expect((await node.muster(`compose -f ${file} config --services`)).out).toBe("my-db\nweb\n");
  expect((await node.muster(`compose config --images --json -f ${file}`)).out).toBe(
    '[\n  "web",\n  "web:1"\n]\n',
  );
  expect(await node.muster(`compose config -q -f ${file}`)).toEqual({ code: 0, out: "", errors: "" });
  await Bun.write(file, project.replace("image: web,", "imag: web,"));
  expect(await node.muster(`compose config -q -f ${file}`)).toMatchObject({
    code: 1,
    errors: expect.stringContaining("docker-compose.yml:4:12"),
  });
});

test("the manifests of an applied project contain no secret, and applying them changes nothing", async () => {
  await node.muster(`apply -f ${file}`);
  const { out, errors } = await node.muster(`manifest -f ${file}`);
  expect(out).not.toContain("hunter2");
  expect(errors).toContain("note: shop/my-db: the content of /run/secrets/password is secret and is omitted");
  const applied = await node.muster("apply -f - --application shop --prune", out);
  expect(applied.out).toBe("shop/my-db: unchanged, 1 replica\nshop/web: unchanged, 1 replica\n");
});

test("manifests written with --seal are enough to create the project", async () => {
  const { out, errors } = await node.muster(`manifest --seal -f ${file}`);
  expect([errors, out.includes("hunter2")]).toEqual(["", false]);
  expect((await node.muster("apply -f -", out)).code).toBe(0);
  expect((await node.muster(`plan -f ${file}`)).code).toBe(0);
});
