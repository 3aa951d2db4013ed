import { expect, test } from "bun:test";
import { entriesIn } from "../../core/directory/record.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { fullIndexProblem } from "./index-writer.ts";

test("a program's full index refuses a new deployment, but not an update of a listed one", async () => {
  const entry = { name: "", id: "", epoch: 1, version: 1, lineage: "", isPresent: true, names: ["shop/old"] };
  const problemOf = (name: string) =>
    fullIndexProblem(
      {
        queryIsFull: async () => true,
        get: async ({ kind, key }) => ({
          entries: entriesIn(kind, { kind: "index", key, entries: [entry] }),
          isComplete: true,
          respondents: [],
        }),
      },
      {
        namespace: "shop",
        name,
        replicas: 1,
        template: singleContainer({ image: "web" }),
        programs: { "muster/proxy": {} },
      },
    );
  expect((await problemOf("new"))?.message).toContain("limit of routes for 9,000 deployments");
  expect(await problemOf("old")).toBeUndefined();
});
