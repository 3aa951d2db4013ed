/** Tests of grants and quotas for a pattern of namespaces, as a CI job with previews uses them. */
import { afterAll, describe, expect, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { exitCodes } from "../../cli/terminal/failure.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";
import { watchKinds } from "../../model/watch/stream.ts";

const node = await createMemoryNode({ nodes: 3 });
const root = userAt(node, rootCaller);
const ci = userAt(node, { name: "ci", role: "editor", namespaces: ["pr-*"] });
const reviewer = userAt(node, { name: "ann", role: "editor", namespaces: ["pr-2"] });
const outsider = userAt(node, { name: "bob", role: "editor", namespaces: ["shop"] });
afterAll(async () => {
  await Promise.all([root, ci, reviewer, outsider].map((user) => user.close()));
  await node.close();
});

const manifest = (namespace: string, more: object = {}): string =>
  JSON.stringify({ name: "web", namespace, image: "web", ...more });

async function outputOf(user: User, text: string, input?: string): Promise<string> {
  const { code, out, errors } = await user.muster(text, input);
  expect(code, `${text}: ${errors}`).toBe(text.startsWith("plan") ? exitCodes.changes : 0);
  return out;
}

async function refusalOf(user: User, text: string, input?: string): Promise<string> {
  const { code, errors } = await user.muster(text, input);
  expect([1, exitCodes.usage], `${text}: ${errors}`).toContain(code);
  return errors;
}

const apply = "apply -f - --wait";

describe("a grant for a pattern", () => {
  test("access add stores the shortest list, and access ls filters by name or pattern", async () => {
    expect(await outputOf(root, "access add bot --role editor -n seed -n pr-1 -n pr-*")).toBe(
      "bot has the editor role in pr-*, seed\n",
    );
    for (const filter of ["pr-7", "pr-7*", "p*"])
      expect(await outputOf(root, `access ls -n ${filter}`)).toMatch(/^bot +editor +pr-\*,seed /m);
    expect(await outputOf(root, "access ls -n prod")).not.toContain("bot");
    expect(["pr-7", "prod"].map((one) => node.world.node(2).agent?.access.hasEditor(one))).toEqual([
      true,
      false,
    ]);
  });

  test.each(["*", "*-pr", "pr-*-a", "pr-**", "PR-*", "pr-?", "pr-[12]"])("%s is no pattern", async (text) => {
    for (const command of [`access add bot --role editor -n ${text}`, `namespace quota ${text} --cpu 1`]) {
      const { code, errors } = await root.muster(command);
      expect(code).toBe(exitCodes.usage);
      expect(errors).toContain("one final *");
    }
    const grant = root.client.grantAccess({ name: "bot", role: "editor", namespaces: [text] });
    await expect(grant).rejects.toMatchObject({ problem: { code: "invalid-request" } });
  });

  test("a pattern that the shell has expanded, or that another command gets, is refused", async () => {
    expect(await refusalOf(root, "access add bot --role editor -n pr-a pr-b")).toContain("quote a pattern");
    expect(await refusalOf(root, "namespace quota pr-a pr-b --cpu 1")).toContain("quote a pattern");
    expect(await refusalOf(root, "delete --all -n pr-*")).toContain("name one namespace");
    await expect(root.client.setNamespace("pr-*", true)).rejects.toThrow();
  });

  test("an editor changes and lists only the matching namespaces", async () => {
    await outputOf(root, apply, manifest("prod"));
    await outputOf(root, "secret set key - -n prod", "a");
    await outputOf(ci, apply, manifest("pr-1"));
    await outputOf(ci, apply, manifest("pr-2"));
    expect(await refusalOf(ci, apply, manifest("prod"))).toContain("-n 'pr-*' -n prod");
    for (const command of [
      "ps -A",
      "namespace ls",
      "events -A",
      "ps -A --json",
      "stats -A",
      "completion names",
    ]) {
      const out = await outputOf(ci, command);
      expect(out, command).toContain("pr-2");
      expect(out, command).not.toContain("prod");
    }
  });

  test("a watch shows the matching namespaces, also those that are created later", async () => {
    await outputOf(root, "store set notes a b -n prod");
    const stop = new AbortController();
    let seen = "";
    const watching = (async () => {
      for await (const line of watchFleet(ci.client, { kinds: [...watchKinds] }, { signal: stop.signal }))
        seen += JSON.stringify(line);
    })();
    await waitFor("the watch is synchronized", () => seen.includes('"synced"'));
    await outputOf(ci, apply, manifest("pr-new"));
    await outputOf(ci, "store set notes a b -n pr-new");
    await waitFor(
      "the watch has the new namespace",
      () => /pr-new\/web/.test(seen) && /pr-new\/notes/.test(seen),
    );
    stop.abort();
    await watching;
    expect(seen).not.toContain("prod");
    await outputOf(ci, "delete pr-new/web");
  });

  test("a pattern is not a default namespace", async () => {
    const errors = await refusalOf(ci, "inspect web");
    expect(errors).toContain("no access to the namespace default");
    expect(errors).toContain("such as one that matches pr-*");
  });

  test("a spec refers only to deployments of matching namespaces", async () => {
    await outputOf(ci, "plan -f -", manifest("pr-1", { place: { on: ["runs!=pr-2/web"] } }));
    for (const more of [{ place: { on: ["runs!=prod/web"] } }, { after: { "prod/web": "ready" } }])
      expect(await refusalOf(ci, "plan -f -", manifest("pr-1", more))).toContain("namespace prod");
  });
});

describe("a quota for a pattern", () => {
  test("the quota limits the sum, also for a new namespace", async () => {
    expect(await outputOf(root, "namespace quota pr-* --replicas 4")).toBe("pr-*: replicas 2 of 4\n");
    for (const command of ["plan -f -", apply]) {
      const errors = await refusalOf(ci, command, manifest("pr-3", { replicas: 3 }));
      expect(errors).toContain("the shared quota of the namespaces pr-* does not allow this change");
      expect(errors).toContain("web asks for 3 more, with 2 in use (pr-1/web 1, pr-2/web 1)");
      expect(errors).toContain("muster namespace quota 'pr-*'");
    }
    await outputOf(root, "scale prod/web 5");
  });

  test("an apply of several namespaces changes nothing if they do not fit together", async () => {
    const both = (replicas: number): string => `${manifest("pr-3", { replicas })}\n---\n${manifest("pr-4")}`;
    expect(await refusalOf(ci, apply, both(2))).toContain("web, pr-4/web ask for 3 more");
    expect(await outputOf(ci, "ps -A")).not.toContain("pr-3");
    await outputOf(ci, "plan -f -", both(1));
  });

  test("listings show the shared usage", async () => {
    const listed = await outputOf(ci, "namespace ls");
    expect(listed).toMatch(/^pr-\* +shared quota +2 +- +- +2 of 4$/m);
    expect(listed).toMatch(/^pr-1 +closed +1 +- +- +see pr-\*$/m);
    expect(await outputOf(ci, "namespace quota pr-9")).toMatch(/^pr-\*: replicas 2 of 4\n.*\npr-1\/web /);
    expect(await outputOf(outsider, "namespace ls")).not.toContain("pr-");
    expect((await ci.client.namespaces()).map(({ name }) => name)).toEqual(["pr-1", "pr-2"]);
  });

  test("an editor of one matching namespace sees no name of the others", async () => {
    const texts = [
      await refusalOf(reviewer, "scale web 4 -n pr-2"),
      await refusalOf(reviewer, "plan -f -", manifest("pr-2", { replicas: 4 })),
      await outputOf(reviewer, "namespace quota pr-2"),
      await outputOf(reviewer, "namespace ls --json"),
    ];
    expect(texts[0]).toContain("2 in use (a deployment of another namespace 1, web 1)");
    expect(texts[2]).toMatch(/^\(other namespaces\) .* 1$/m);
    for (const text of texts) expect(text).not.toContain("pr-1");
    const probe = reviewer.client.planQuota("pr-2", { declared: [], deleted: ["pr-1/web"] });
    await expect(probe).rejects.toMatchObject({ problem: { code: "forbidden" } });
  });

  test.each(["pr-1", "pr-1*", "p*"])("a second quota for %s is refused", async (name) => {
    expect(await refusalOf(root, `namespace quota ${name} --cpu 1`)).toContain("overlaps the quota of pr-*");
  });

  test("the wildcard hosts of the pattern apply to each namespace", async () => {
    const file = manifest("pr-1", { ports: [80], hosts: ["*.pr.example.org"] });
    expect(await refusalOf(ci, "plan -f -", file)).toContain("quota 'pr-*' --wildcards '*.pr.example.org'");
    await outputOf(root, "namespace quota pr-* --wildcards *.pr.example.org");
    await outputOf(ci, "plan -f -", file);
  });

  test("a deleted preview frees its share", async () => {
    expect((await root.muster("namespace quota pr-1 --none")).errors).toContain(
      "still shares the quota of pr-*",
    );
    await outputOf(ci, "delete pr-1/web");
    await outputOf(ci, apply, manifest("pr-3", { replicas: 3 }));
    expect(await outputOf(root, "namespace quota pr-* --none")).toBe("pr-*: no quota\n");
    await outputOf(ci, "scale pr-3/web 4");
  });
});
