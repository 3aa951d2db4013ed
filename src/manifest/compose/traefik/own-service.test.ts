import { afterEach, beforeEach, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode({ images: ["traefik"] });
  await Bun.write(join(node.directory, "docker.sock"), "");
});
afterEach(() => node.close());

const rule = "traefik.http.routers.web.rule=Host(`shop.example.org`)";
const protection = "traefik.http.routers.web.middlewares=sso@file";

function file(labels: readonly string[], traefik: object = {}): string {
  const services = {
    traefik: {
      image: "traefik",
      command: "--providers.docker",
      ports: ["80:80", "443:443"],
      volumes: [`${node.directory}/docker.sock:/var/run/docker.sock:ro`],
      labels: [
        "traefik.http.routers.api.rule=Host(`proxy.example.org`)",
        "traefik.http.routers.api.service=api@internal",
      ],
      ...traefik,
    },
    web: { image: "web", expose: [80], depends_on: ["traefik"], labels },
  };
  return JSON.stringify({ name: "shop", services });
}

test("a Traefik service is skipped if all routers of the other services are converted", async () => {
  const { code, out, errors } = await node.muster("apply -f - --wait", file([rule]));
  expect([code, out]).toEqual([0, "shop/web: running, 1 replica\n"]);
  expect(errors).toContain("traefik is skipped");
  expect((await node.muster("inspect shop/web --manifest")).out).toContain("shop.example.org");
});

test.each([
  ["a router is left out", [rule, protection], {}, "the router web of web is left out"],
  ["it has a file provider", [rule], { command: "--providers.file.directory=/routes" }, "its file provider"],
])("a Traefik service is refused if %s", async (_case, labels, traefik, message) => {
  const { code, errors } = await node.muster("apply -f -", file(labels, traefik));
  expect(code).not.toBe(0);
  expect(errors).toContain(message);
  expect((await node.muster("inspect shop/web")).code).not.toBe(0);
});

test.each<[string, object]>([
  ["is in another project", { image: "web" }],
  ["has no flags", { command: [] }],
  ["names a file", { command: "--configFile=/proxy.yml" }],
  ["mounts traefik.yml", { volumes: ["static:/traefik.yml"] }],
  ["mounts /etc/traefik", { volumes: [{ type: "volume", source: "static", target: "/etc/traefik" }] }],
  ["has an env file", { env_file: [{ path: "proxy.env", required: false }] }],
])("routers need the project's statement about the entrypoints if Traefik %s", async (_case, traefik) => {
  const project = { ...JSON.parse(file([rule], { volumes: [], ...traefik })), volumes: { static: {} } };
  const apply = (value?: string) =>
    node.muster("apply -f -", JSON.stringify({ ...project, "x-muster-entrypoint-middlewares": value }));
  for (const { code, errors } of [await apply(), await apply("sso@docker")]) {
    expect(code).not.toBe(0);
    expect(errors).toContain('"x-muster-entrypoint-middlewares: none"');
  }
  expect((await node.muster("inspect shop/web")).code).not.toBe(0);
  const { code, errors } = await apply("none");
  expect([code, errors.includes("x-muster-entrypoint")]).toEqual([0, false]);
  // As after an upgrade, the deployed service keeps its host while the file lacks the line.
  expect((await apply()).code).not.toBe(0);
  expect((await node.muster("inspect shop/web --manifest")).out).toContain("shop.example.org");
});

test("a refusal says that the deployed service keeps its unprotected hosts", async () => {
  await node.muster("apply -f - --wait", file([rule]));
  const { code, errors } = await node.muster("apply -f -", file([rule, protection]));
  expect(code).not.toBe(0);
  expect(errors).toContain("the deployed web keeps its earlier hosts");
});

test.each([[[rule]], [[rule, protection]]])(
  "a deployed Traefik service stays part of its project, with %j",
  async (labels) => {
    expect((await node.muster("apply -f - --wait", file(labels, { volumes: [] }))).code).toBe(0);
    expect((await node.muster("apply -f - --prune", file(labels))).out).toContain("shop/traefik: accepted");
    const { code, out, errors } = await node.muster("plan -f - --prune", file(labels));
    expect([code, out.match(/^shop\/.*/gm)]).toEqual([0, ["shop/traefik: unchanged", "shop/web: unchanged"]]);
    expect(errors).toContain("to free its ports for muster add ingress");
  },
);
