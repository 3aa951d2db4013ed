import { expect, test } from "bun:test";
import type { Advice } from "./advice.ts";
import { advise, briefly, brieflyForEach, commandOf } from "./advice-text.ts";

const deployment = "shop/web";

test("advise returns commands as text and as data, including those of nested hints", () => {
  const later = advise`see ${briefly({ kind: "inspect", deployment })}`;
  expect(advise`start ${"n2"}, or ${{ kind: "recover", deployment }}; ${later}`).toEqual({
    next: "start n2, or muster recover shop/web; see muster inspect",
    helps: [
      { kind: "recover", deployment },
      { kind: "inspect", deployment },
    ],
  });
  expect(advise`wait`).toStrictEqual({ next: "wait" });
  expect(brieflyForEach("forget-node", ["n2", "n3"]).helps).toHaveLength(2);
});

test("commands that are stored in a cohort's state keep the text of protocol version 2", () => {
  const kept: readonly Advice[] = [
    { kind: "delete", deployment },
    { kind: "undo", deployment, version: 4 },
    { kind: "scale", deployment, replicas: 3 },
    { kind: "apply", deployment },
    { kind: "stop", deployment },
    { kind: "list-versions", deployment },
  ];
  expect(kept.map(commandOf)).toEqual([
    "muster delete web -n shop",
    "muster rollout undo web -n shop --to 4",
    "muster scale web -n shop 3",
    "muster apply",
    "muster stop web --namespace shop",
    "muster rollout history web -n shop",
  ]);
});
