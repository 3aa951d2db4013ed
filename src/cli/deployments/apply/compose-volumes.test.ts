import { expect, test } from "bun:test";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import type { CliResult } from "../../testing/cli-harness.ts";

test("apply creates the directory of a new mount, but not of a mount that is already deployed", async () => {
  const { muster, directory, close } = await createMemoryNode();
  const file = join(directory, "compose.yaml");
  const [data, logs] = [join(directory, "data"), join(directory, "logs")];
  const apply = async (...volumes: readonly string[]): Promise<number> => {
    const service = `{ image: web, restart: always, volumes: [${volumes.join()}] }`;
    await Bun.write(file, `name: shop\nservices: { app: ${service} }\n`);
    return (await muster(`apply -f ${file}`)).code;
  };
  try {
    expect(await apply("./data:/data")).toBe(0);
    expect(existsSync(data)).toBe(true);
    // Simulate an apply from another machine, where the directory does not exist.
    rmSync(data, { recursive: true });
    expect(await apply("./data:/data", "./logs:/logs")).toBe(0);
    expect([existsSync(data), existsSync(logs)]).toEqual([false, true]);
  } finally {
    await close();
  }
});

test("plan and apply report services that shared volumes tie to one machine, and commands accept Compose names", async () => {
  const { muster, directory, close } = await createMemoryNode();
  const file = join(directory, "compose.yaml");
  const services = {
    my_web: "[up_loads:/a]",
    worker: "[up_loads:/a, jobs:/b]",
    cron: "[jobs:/b]",
    db: "[data:/c]",
  };
  const lines = Object.entries(services).map(
    ([name, volumes]) => `  ${name}: { image: web, volumes: ${volumes} }\n`,
  );
  await Bun.write(file, `name: my_shop\nservices:\n${lines.join("")}volumes: { up_loads:, jobs:, data: }\n`);
  const words =
    "my-web, worker and cron share the volumes up-loads and jobs: all 3 replicas run on one machine, and fail together if it goes down";
  try {
    expect((await muster(`plan -f ${file}`)).out.match(/^ .*/gm)).toEqual([`  ${words}`]);
    expect((await muster(`apply -f ${file} --wait`)).errors).toContain(`note: my-shop/my-web: ${words}\n`);
    for (const command of ["logs my_web -n my_shop", "inspect my_shop/My_Web", "restart my_shop/my_web/0"])
      expect([command, await muster(command)]).toMatchObject([command, { code: 0 }]);
    expect((await muster("volume rm up_loads -n my_shop")).errors).toContain("up-loads");
  } finally {
    await close();
  }
});

test("the downtime warning names the edit that avoids the downtime, and that edit ends the warning", async () => {
  const { muster, close } = await createMemoryNode();
  const file = (version: number, files = {}): string => {
    const service = (volumes: readonly string[], more = {}) => ({
      image: "web",
      environment: { VERSION: version },
      volumes,
      ...more,
    });
    const services = {
      web: service(["files:/files"]),
      worker: service(["files:/files"], { deploy: { update_config: { order: "stop-first" } } }),
      db: service(["files:/files", "data:/data"]),
      backup: service(["data:/data:ro"]),
    };
    return JSON.stringify({ name: "shop", services, volumes: { files, data: {} } });
  };
  const warnings = async (text: string): Promise<readonly string[]> => {
    const planned = (await muster("plan -f -", text)).out;
    const { errors } = await muster("apply -f - --wait", text);
    const found = [...errors.matchAll(/^note: shop\/(\w+): (the update stops .*; to avoid that, (.*))$/gm)];
    for (const [, , warning = ""] of found) expect(planned).toContain(warning);
    return found.map(([, name, , edit = ""]) => `${name}: ${edit.replace(/, provided that .*/, "")}`);
  };
  const key = "add x-muster-multi-writer: true to";
  const order = "set deploy.update_config.order to start-first";
  try {
    expect(await warnings(file(1))).toEqual([]);
    expect(await warnings(file(2))).toEqual([
      `web: ${key} files in the top-level volumes`,
      `worker: ${order}, and ${key} files in the top-level volumes`,
      `db: ${key} files and data in the top-level volumes`,
      `backup: ${order}`,
    ]);
    expect(await warnings(file(3, { "x-muster-multi-writer": true }))).toEqual([
      `worker: ${order}`,
      `db: ${key} data in the top-level volumes`,
      `backup: ${order}`,
    ]);
  } finally {
    await close();
  }
});

test.each([
  ["an undo", ["/web"], "rollout undo shop/db --wait"],
  ["a failure", ["exit"], "ps -n shop"],
])(
  "after %s, start-first does not apply to a volume that it was not declared with",
  async (_, entrypoint, words) => {
    const { muster, close } = await createMemoryNode();
    const apply = (db: object) => {
      const volumes = { data: {}, files: { "x-muster-multi-writer": true } };
      return muster("apply -f - --wait", JSON.stringify({ name: "shop", services: { db }, volumes }));
    };
    try {
      await apply({ image: "web", volumes: ["files:/files", "data:/data"] });
      await apply({
        image: "web",
        entrypoint,
        command: ["1"],
        volumes: ["files:/files"],
        deploy: { update_config: { monitor: "1s" } },
      });
      await muster(words);
      const { out } = await muster("inspect shop/db --manifest");
      expect(out).toContain("/data");
      expect(out).not.toContain("start-first");
    } finally {
      await close();
    }
  },
);

test("plan and apply print a note about a correct file only when its subject is new or changed", async () => {
  const { muster, close } = await createMemoryNode();
  const file = (web: object = {}): string => {
    const service = { image: "web", mem_limit: "64m", volumes: ["files:/files"] };
    const services = { worker: { ...service, attach: false }, web: { ...service, ...web } };
    return JSON.stringify({ name: "shop", services, volumes: { files: {} } });
  };
  const subjectsIn = ({ out, errors }: CliResult): readonly string[] =>
    `${errors}${out}`.match(/no swap|attach is|share the volume|annotations are/g)?.toSorted() ?? [];
  const subjects = async (text: string): Promise<readonly string[]> => {
    const planned = subjectsIn(await muster("plan -f -", text));
    expect(subjectsIn(await muster("apply -f - --wait", text))).toEqual(planned);
    return planned;
  };
  try {
    expect(await subjects(file())).toEqual(["attach is", "no swap", "share the volume"]);
    expect(await subjects(file())).toEqual([]);
    expect(await subjects(file({ user: "app" }))).toEqual([]);
    expect(await subjects(file({ mem_limit: "96m", scale: 2 }))).toEqual(["no swap", "share the volume"]);
    const annotated = file({ mem_limit: "96m", scale: 2, annotations: ["a=b"] });
    expect(await subjects(annotated)).toEqual(["annotations are"]);
    expect(subjectsIn(await muster("compose config -f -", file()))).toEqual(["attach is", "no swap"]);
  } finally {
    await close();
  }
});
