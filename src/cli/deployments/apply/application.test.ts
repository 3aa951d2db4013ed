/** Tests of commands that act on a whole application: pruning, and `--all`. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../../../test/unchecked-images.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { withoutReadiness } from "../../../../test/without-readiness.ts";
import { runAgainst, type CliResult } from "../../testing/cli-harness.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
  await node.muster("run web --name mine -n shop");
  await node.muster("apply -f - --wait", project("web", "old"));
});
afterEach(() => node.close());

const project = (...services: readonly string[]): string =>
  `name: shop\nservices:\n${services.map((name) => `  ${name}: { image: web, restart: always }\n`).join("")}`;

async function names(namespace = "shop"): Promise<readonly string[]> {
  const views: readonly { name: string; status: string }[] = JSON.parse(
    (await node.muster(`ps -n ${namespace} --json`)).out,
  );
  return views.filter(({ status }) => status === "active").map(({ name }) => name);
}

const withoutNotes = ({ errors }: CliResult): string =>
  errors.replaceAll(/^note: .*no loss is tolerated\n/gm, "");

test("a service removed from the file is reported, and --prune deletes it once all others are accepted", async () => {
  const left = "note: shop/old is no longer in the file: --prune deletes it\n";
  const applied = await node.muster("apply -f -", project("web"));
  expect([applied.code, withoutNotes(applied)]).toEqual([0, left]);
  expect(await node.muster("plan -f -", project("web"))).toMatchObject({ code: 0, errors: left });
  const plan = await node.muster("plan -f - --prune", project("web"));
  expect([plan.code, plan.out]).toEqual([
    5,
    "shop/web: unchanged\nshop/old: delete, 1 replica of web\n" +
      "shop stops if the fleet's only machine is lost\n" +
      "plan: 0 to create, 0 to change, 1 unchanged, 1 to delete; nothing was done\n",
  ]);
  expect(await names()).toEqual(["mine", "old", "web"]);

  const { deployments } = node.agent;
  const refusing = spyOn(deployments, "declare").mockResolvedValueOnce({
    ok: false,
    error: { code: "unplaceable", message: "no room" },
  });
  const refused = await node.muster("apply -f - --prune", project("web"));
  expect(refused.code).toBe(1);
  expect(refused.errors).toContain(
    "shop/old is no longer in the file: it was kept because other deployments",
  );
  refusing.mockRestore();

  const pruned = await node.muster("apply -f - --prune --wait", project("web"));
  expect([pruned.code, pruned.out]).toEqual([0, "shop/web: unchanged, 1 replica\nshop/old: gone\n"]);
  expect(await names()).toEqual(["mine", "web"]);
});

test("--prune keeps a service disabled by a profile, and the services of another project", async () => {
  const off = project("web").replace("services:\n", "services:\n  old: { image: web, profiles: [x] }\n");
  expect(withoutNotes(await node.muster("apply -f - --prune", off))).toBe("");
  const other = project("other").replace("shop", "blog");
  expect(withoutNotes(await node.muster("apply -f - --prune -n shop", other))).toBe("");
  expect(await names()).toEqual(["mine", "old", "other", "web"]);
});

test("pruning with manifests requires --application to confirm that they are the whole application", async () => {
  const part = (name: string): string => `name: ${name}\nimage: web\napplication: crm\n`;
  const alone = "name: alone\nimage: web\n";
  await node.muster("apply -f -", [part("a"), part("b"), alone].join("---\n"));
  expect(withoutNotes(await node.muster("apply -f -", part("a")))).toBe("");
  for (const command of ["apply", "plan"])
    expect(await node.muster(`${command} -f - --prune`, part("a"))).toMatchObject({
      code: 2,
      out: "",
      errors:
        "muster: --prune deletes every deployment that is not in these files, but the files may be only part of the application\n" +
        "next: add --application crm if the files declare the complete application\n",
    });
  expect(await names("default")).toEqual(["a", "alone", "b"]);
  expect((await node.muster("apply -f - --prune --application blog", part("a"))).errors).toContain(
    "default/a belongs to the application crm, not to blog",
  );
  expect((await node.muster("apply -f - --prune --application crm", part("a"))).out).toContain(
    "default/b: being deleted\n",
  );
  expect(await names("default")).toEqual(["a", "alone"]);
  await node.muster("apply -f - --application blog", alone);
  expect((await node.muster("inspect alone --manifest")).out).toContain("application: blog");
});

test("applying one manifest of a project does not delete its other services", async () => {
  const { out } = await node.muster("inspect web -n shop --manifest");
  expect((await node.muster("apply -f - --prune", out)).code).toBe(2);
  expect(withoutNotes(await node.muster("apply -f -", out))).toBe("");
  expect(await names()).toEqual(["mine", "old", "web"]);
});

test("with --prune, a renamed service keeps its published port", async () => {
  const publishing = (name: string, image = "web"): string =>
    `name: shop\nservices:\n  ${name}: { image: ${image}, restart: always, ports: ["8080:80"] }\n`;
  await node.muster("apply -f - --prune --wait", publishing("before"));
  const refused = await node.muster("apply -f -", publishing("after"));
  expect([refused.code, refused.errors]).toEqual([
    1,
    expect.stringContaining(
      "muster: shop/after was not created: port 8080/tcp is used by shop/before, which is not in the file any more\n" +
        "next: add --prune to replace shop/before\n",
    ),
  ]);
  // The fleet does not try to schedule the service until its dependency exists.
  const waiting = `${publishing("after").replace("restart", "depends_on: [other], restart")}  other: { image: web }\n`;
  expect((await node.muster("apply -f -", waiting)).errors).toContain(
    "shop/after was not created: port 8080",
  );
  expect(await names()).toEqual(["before", "mine", "other"]);
  await node.muster("delete other --yes -n shop --wait");
  const plan = await node.muster("plan -f - --prune", publishing("after"));
  expect(plan.out).not.toContain("is used by");

  const other = `${publishing("after")}  other: { image: web }\n`;
  const { deployments } = node.agent;
  const declare = deployments.declare.bind(deployments);
  const refusing = spyOn(deployments, "declare").mockImplementation(async (spec, options) =>
    spec.name === "other"
      ? { ok: false, error: { code: "unplaceable", message: "no room" } }
      : declare(spec, options),
  );
  const kept = await node.muster("apply -f - --prune", other);
  expect([kept.code, kept.out]).toEqual([1, ""]);
  expect(kept.errors).toContain("shop/after was not created: port 8080/tcp is still used by shop/before");
  refusing.mockImplementation(async (spec, options) =>
    spec.name === "after"
      ? { ok: false, error: { code: "conflict", message: "not now" } }
      : declare(spec, options),
  );
  expect((await node.muster("apply -f - --prune", publishing("after"))).code).toBe(1);
  expect(await names()).toEqual(["before", "mine"]);
  refusing.mockRestore();

  const moved = await node.muster("apply -f - --prune --wait", publishing("after"));
  expect([moved.code, moved.out]).toEqual([0, "shop/after: running, 1 replica\nshop/before: gone\n"]);
  expect(await names()).toEqual(["after", "mine"]);
});

test("restart, stop and delete with --all act on the whole namespace", async () => {
  expect(await node.muster("restart --all -n shop --wait")).toMatchObject({
    code: 0,
    out: "shop/mine: running, 1 replica\nshop/old: running, 1 replica\nshop/web: running, 1 replica\n",
  });
  expect((await node.muster("stop --all -n shop --wait")).out.split("\n")[0]).toBe(
    "shop/mine: stopped; muster scale shop/mine 1 starts it again",
  );
  expect(await node.muster("delete --all -n shop")).toMatchObject({
    code: 2,
    errors: expect.stringContaining(
      "this would permanently delete 3 deployments: shop/mine, shop/old, shop/web",
    ),
  });
  expect(await names()).toHaveLength(3);
  expect(await node.muster("delete --all -n shop --yes --wait")).toMatchObject({
    code: 0,
    out: "shop/mine: gone\nshop/old: gone\nshop/web: gone\n",
  });
  expect(await node.muster("delete --all -n shop --yes")).toMatchObject({ code: 1 });
});

test("restart --all skips a deployment that has completed successfully", async () => {
  await withoutReadiness(node.agent, () =>
    node.muster("run job --name migrate -n shop --restart never --wait"),
  );
  const { errors, out } = await node.muster("restart --all -n shop --wait");
  expect(out).toBe(
    "shop/mine: running, 1 replica\nshop/old: running, 1 replica\nshop/web: running, 1 replica\n",
  );
  expect(errors).toContain(
    "note: shop/migrate has completed and was skipped; muster restart shop/migrate runs it again\n",
  );
  expect((await node.muster("restart shop/migrate --wait")).out).toBe("shop/migrate: completed, 1 replica\n");
});

test("restart --all skips a job that has completed its run", async () => {
  await node.muster("run job --name migrate -n shop --tries 1 --wait");
  const { errors, out } = await node.muster("restart --all -n shop --wait");
  expect(out).not.toContain("migrate");
  expect(errors).toContain("note: shop/migrate has completed");
  expect(JSON.parse((await node.muster("runs shop/migrate --json")).out).runs).toHaveLength(1);
});

test("an apply that is interrupted midway lists the deployments that it skipped", async () => {
  const { deployments } = node.agent;
  const declare = deployments.declare.bind(deployments);
  const interrupt = new AbortController();
  spyOn(deployments, "declare").mockImplementation(async (spec, options) => {
    if (spec.name !== "b") return declare(spec, options);
    interrupt.abort();
    return new Promise(() => undefined);
  });
  const { code, errors } = await runAgainst(
    node.socketPath,
    ["apply", "-f", "-"],
    project("a", "b", "c", "d"),
    { interrupted: interrupt.signal },
  );
  expect(code).toBe(130);
  expect(errors).toContain("note: skipped: shop/c, shop/d\n");
});

test("when one deployment fails, --all continues with the others and exits with 1", async () => {
  const { deployments } = node.agent;
  const remove = deployments.delete.bind(deployments);
  spyOn(deployments, "delete").mockImplementation(async (key, options) =>
    key.name === "old"
      ? { ok: false, error: { code: "no-steward", message: "nobody leads" } }
      : remove(key, options),
  );
  expect(await node.muster("delete --all -n shop --yes")).toMatchObject({
    code: 1,
    out: "shop/mine: being deleted\nshop/web: being deleted\n",
    errors: "muster: shop/old: nobody leads\n",
  });
});

test("a missing name, or a name together with --all, is a usage error", async () => {
  for (const command of ["restart", "stop", "delete", "logs"]) {
    const { code, errors } = await node.muster(command);
    expect([code, errors]).toEqual([
      2,
      "muster: missing required argument 'name'\nnext: name a deployment, or select all with --all\n",
    ]);
    expect((await node.muster(`${command} web --all`)).code).toBe(2);
  }
});

test("a name from another namespace gets a hint with that namespace", async () => {
  for (const command of ["logs web", "exec web true", "inspect web"])
    expect((await node.muster(command)).errors).toBe(
      "muster: there is no deployment default/web\nnext: did you mean shop/web? Use the full name, or add -n shop\n",
    );
});

test("logs --all prefixes each line with its replica, and follows deployments created later", async () => {
  const { code, out } = await node.muster("logs --all -n shop --tail 1");
  expect([code, out.trimEnd().split("\n").toSorted()]).toEqual([
    0,
    ["mine/0", "old/0", "web/0"].map((one) => `${one} | oops \u{1f600}`),
  ]);
  const lines = (await node.muster("logs --all -n shop --json")).out.trimEnd().split("\n");
  expect(lines.map((line) => JSON.parse(line).name).toSorted()).toEqual(
    ["mine", "old", "web"].flatMap((name) => [name, name]),
  );

  const [all, come, interrupt] = [
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
    new AbortController(),
  ];
  const following = runAgainst(node.socketPath, ["logs", "--all", "-n", "shop", "-f"], "", {
    interrupted: interrupt.signal,
    wrote(text) {
      if (["mine", "old", "web"].every((name) => text.includes(`${name}/0 | oops`))) all.resolve();
      if (text.includes("late/0 | hello")) come.resolve();
    },
  });
  await all.promise;
  await node.muster("run web --name late -n shop");
  await come.promise;
  interrupt.abort();
  expect((await following).code).toBe(0);
});

test.each(["image: misspelt", "image: web, entrypoint: [exit, 3]"])(
  "--prune fails and deletes nothing while a successor with %s does not run",
  async (fields) => {
    using _unchecked = uncheckedImages();
    const renamed = `${project("web")}  new: { ${fields}, restart: "no" }\n`;
    for (const words of ["apply -f - --prune", "apply -f - --prune --wait"]) {
      const { code, errors } = await node.muster(words, renamed);
      expect([code, errors]).toEqual([
        1,
        expect.stringContaining("shop/old is no longer in the file: it was kept"),
      ]);
    }
    expect(await names()).toEqual(["mine", "new", "old", "web"]);
  },
);

test.each(['ports: ["8080:80"]', 'volumes: ["data:/data"]'])(
  "a deployment releases its %s only to a successor whose image exists",
  async (field) => {
    using _unchecked = uncheckedImages();
    const file = (name: string, image: string): string =>
      `name: shop\nvolumes: { data: }\nservices:\n  ${name}: { image: ${image}, restart: always, ${field} }\n`;
    await node.muster("apply -f - --prune --wait", file("before", "web"));
    const { code, errors } = await node.muster("apply -f - --prune", file("after", "misspelt"));
    expect([code, errors]).toEqual([1, expect.stringContaining("the image misspelt was not found")]);
    expect(await names()).toEqual(["before", "mine"]);
    const deleting = spyOn(node.agent.deployments, "delete");
    const declaring = spyOn(node.agent.deployments, "declare");
    expect((await node.muster("apply -f - --prune --wait", file("after", "deaf"))).code).toBe(0);
    expect(declaring.mock.calls.map(([spec]) => spec.replicas)).toEqual([0, 1]);
    expect(deleting).toHaveBeenCalledTimes(1);
  },
);

test("an existing deployment takes over the port of a pruned deployment", async () => {
  const ports = (text: string, name: string): string =>
    text.replace(`${name}: {`, `${name}: { ports: ["8080:80"],`);
  await node.muster("apply -f - --wait", ports(project("web", "old"), "old"));
  expect((await node.muster("apply -f - --prune --wait", ports(project("web"), "web"))).code).toBe(0);
  expect(await names()).toEqual(["mine", "web"]);
});
