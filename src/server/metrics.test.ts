import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";
import { waitFor } from "../../test/wait-for.ts";
import { metricsText } from "./http/metrics-text.ts";

let node: MemoryNode;
let token: string;

const newToken = async (words: string): Promise<string> =>
  (await node.muster(`access add ${words} --role viewer --token`)).out.trim();
const get = (path: string, bearer = token): Promise<Response> =>
  fetch(`http://127.0.0.1:${node.api.metricsPort}${path}`, {
    headers: { authorization: `Bearer ${bearer}` },
  });

beforeAll(async () => {
  node = await createMemoryNode({ listen: { metrics: { hostname: "127.0.0.1", port: 0 } } });
  token = await newToken("prometheus -A --expires 30d");
});
afterAll(() => node.close());

test("a metric family is written as help, type and samples, with escaping", () => {
  expect(
    metricsText([
      {
        type: "counter",
        name: "a_total",
        help: "One\\two\nthree.",
        samples: [
          { labels: {}, value: 1.5 },
          { labels: { x: 'q"\\\n', y: "" }, value: 0 },
        ],
      },
      {
        type: "histogram",
        name: "b_seconds",
        help: "B.",
        samples: [{ labels: { r: "1" }, buckets: [{ le: 0.5, count: 2 }], count: 3, sum: 9 }],
      },
    ]),
  ).toBe(
    [
      "# HELP a_total One\\\\two\\nthree.",
      "# TYPE a_total counter",
      "a_total 1.5",
      'a_total{x="q\\"\\\\\\n",y=""} 0',
      "# HELP b_seconds B.",
      "# TYPE b_seconds histogram",
      'b_seconds_bucket{r="1",le="0.5"} 2',
      'b_seconds_bucket{r="1",le="+Inf"} 3',
      'b_seconds_sum{r="1"} 9',
      'b_seconds_count{r="1"} 3',
      "",
    ].join("\n"),
  );
});

test("requests are counted by route pattern, not by actual path", async () => {
  const unix = node.socketPath;
  for (const path of [
    "/v1/status",
    "/v1/deployments/default/a",
    "/v1/deployments/default/b",
    "/v1/x",
    "/v1/y",
  ])
    await (await fetch(`http://muster${path}`, { unix })).text();
  const response = await fetch("http://muster/metrics", { unix });
  expect(response.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  const lines = (await response.text()).split("\n");
  expect(lines.filter((line) => /^muster_api_requests_total(?!.*(access|self))/.test(line))).toEqual([
    'muster_api_requests_total{method="GET",route="/v1/status",status="200"} 1',
    'muster_api_requests_total{method="GET",route="/v1/deployments/:namespace/:name",status="404"} 2',
    'muster_api_requests_total{method="any",route="none",status="404"} 2',
  ]);
  expect(lines).toContain(
    'muster_api_request_duration_seconds_count{method="GET",route="/v1/deployments/:namespace/:name"} 2',
  );
});

test("the metrics listener serves no other API route", async () => {
  const url = `http://127.0.0.1:${node.api.metricsPort}`;
  expect(await (await get("/metrics")).text()).toContain("muster_build_info{");
  for (const [method, path, status] of [
    ["GET", "/v1/status", 404],
    ["POST", "/v1/down", 404],
    ["POST", "/metrics", 405],
  ] as const)
    expect([path, (await fetch(`${url}${path}`, { method })).status]).toEqual([path, status]);
});

test("a replica's series and scrape target appear and disappear with the replica", async () => {
  const scrape = async (): Promise<string> => (await get("/metrics")).text();
  const targets = async (): Promise<string> => (await get("/targets")).text();
  await node.muster("run web --name shop -l metrics=9100/stats --wait");
  const labels = '{namespace="default",deployment="shop",replica="0",container="main"}';
  for (const name of ["cpu_seconds_total", "memory_bytes", "network_receive_bytes_total", "restarts_total"])
    expect(await scrape()).toContain(`\nmuster_container_${name}${labels} `);
  expect(await scrape()).toContain('muster_deployment_declared{namespace="default",deployment="shop"} 1');
  expect(JSON.parse(await targets())).toMatchObject([
    { labels: { __meta_muster_kind: "node", __meta_muster_node: "n1" } },
    {
      targets: [expect.stringMatching(/:9100$/)],
      labels: { __metrics_path__: "/stats", __meta_muster_deployment: "shop", __meta_muster_replica: "0" },
    },
  ]);
  await node.muster("delete shop --wait");
  await waitFor("the deployment is gone from metrics and targets", async () =>
    /^muster_(container|deployment).*"shop"/m.test(await scrape()) || (await targets()).includes("shop")
      ? undefined
      : true,
  );
});

test.each(["/metrics", "/targets"])(
  "%s refuses a missing, unknown, revoked or expired token",
  async (path) => {
    const bare = await fetch(`http://127.0.0.1:${node.api.metricsPort}${path}`);
    expect([bare.status, await bare.text()]).toEqual([401, expect.stringContaining("muster access add")]);
    expect((await get(path, `muster_${"0".repeat(64)}`)).status).toBe(401);
    const revoked = await newToken("revoked -A --expires 30d");
    expect((await get(path, revoked)).status).toBe(200);
    await node.muster("access rm revoked");
    expect((await get(path, revoked)).status).toBe(401);
    const brief = await newToken("brief -A --expires 2s");
    expect(brief).toStartWith("muster_");
    await waitFor("the token has expired", async () => (await get(path, brief)).status === 401);
  },
);

test("a token shows the machines, and only the namespaces of its grant", async () => {
  for (const namespace of ["blog", "bank"])
    await node.muster(`run web -n ${namespace} -l metrics=9100 --wait`);
  const limited = await newToken("blogger -n blog --expires 30d");
  await waitFor("both targets are listed", async () =>
    /(?=.*"blog")(?=.*"bank")/.test(await (await get("/targets")).text()),
  );
  for (const path of ["/metrics", "/targets"]) {
    expect(await (await get(path)).text()).toContain('"bank"');
    const text = await (await get(path, limited)).text();
    expect(["n1", "blog", "bank"].filter((name) => text.includes(name))).toEqual(["n1", "blog"]);
  }
  expect((await get("/targets?namespace=bank", limited)).status).toBe(403);
});

test("the example gives the token only to the discovery and to the job that scrapes machines", async () => {
  const text = await Bun.file(join(import.meta.dir, "../../examples/prometheus.yaml")).text();
  const { files } = Bun.YAML.parse(text) as { files: { path: string; content: string }[] };
  const config = Bun.YAML.parse(files.find(({ path }) => path.endsWith("prometheus.yml"))?.content ?? "");
  expect(
    (config as { scrape_configs: object[] }).scrape_configs.filter((job) => "authorization" in job),
  ).toMatchObject([
    {
      relabel_configs: expect.arrayContaining([
        { source_labels: ["__meta_muster_kind"], regex: "node", action: "keep" },
      ]),
    },
  ]);
});

test.each(["true", "0", "65536", "9100?x=1", "9100/a?b", "/metrics"])(
  "apply accepts the invalid label metrics=%s and prints a note",
  async (value) => {
    const ran = await node.muster("apply -f -", `{name: odd, image: web, labels: {metrics: "${value}"}}`);
    expect(ran.code).toBe(0);
    expect(ran.out + ran.errors).toContain("the label metrics is not a port with an optional path");
  },
);

test("run also prints a note for an invalid metrics label", async () => {
  const ran = await node.muster("run web --name odder -l metrics=yes");
  expect(ran.out + ran.errors).toContain("the label metrics is not a port");
});

test("a node lists its peers' metrics ports, keeps a dead machine listed, and reports the failover", async () => {
  const fleet = await createMemoryNode({ nodes: 3 });
  try {
    const ports = async (): Promise<string> =>
      (await fleet.agent.fleet.targets())
        .map(({ targets }) => targets[0]?.slice(-4))
        .toSorted()
        .join();
    await waitFor("all ports are listed", async () => (await ports()) === "9440,9441,9442" || undefined);
    await fleet.muster("run web --prefer node=n3 --wait");
    fleet.world.powerOff(fleet.world.node(3));
    await waitFor(
      "n3 is dead",
      async () =>
        metricsText(await fleet.agent.fleet.metrics()).includes('muster_member_dead{member="n3"} 1') ||
        undefined,
    );
    expect(await ports()).toBe("9440,9441,9442");
    const seconds = await waitFor("the leader reports the failover", async () => {
      const agents = [1, 2].flatMap((index) => fleet.world.node(index).agent ?? []);
      const families = await Promise.all(agents.map((agent) => agent.fleet.metrics()));
      return /^muster_deployment_last_failover_duration_seconds\S+ (.+)$/m.exec(
        metricsText(families.flat()),
      )?.[1];
    });
    expect(Number(seconds)).toBeWithin(0.5, 10);
  } finally {
    await fleet.close();
  }
});
