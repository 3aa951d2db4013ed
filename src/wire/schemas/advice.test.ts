import { expect, test } from "bun:test";
import * as v from "valibot";
import { adviceCommands } from "../../model/problems/advice-text.ts";
import { helpsSchema } from "./advice.ts";
import { problemSchema } from "./domain.ts";

test("every kind of suggested command passes the peer schema", () => {
  const whom = { deployment: "shop/web", nodeName: "n2", namespace: "shop", name: "web", image: "web:1" };
  const kinds = Object.keys(adviceCommands);
  const reported = kinds.map((kind) => ({
    kind,
    ...whom,
    store: "shop/web",
    role: "editor",
    replicas: 2,
    version: 3,
  }));
  expect<unknown>(v.parse(helpsSchema, reported).map(({ kind }) => kind)).toEqual(kinds);
});

test("an unknown suggested command from a newer release is dropped, and the hint text is kept", () => {
  const problem = { code: "conflict", message: "no", next: "muster rest, or muster nodes" } as const;
  const helps = [{ kind: "rest", hours: 8 }, { kind: "list-nodes" }];
  expect(v.parse(problemSchema, { ...problem, helps })).toEqual({
    ...problem,
    helps: [{ kind: "list-nodes" }],
  });
  expect(v.parse(problemSchema, problem)).toEqual(problem);
});
