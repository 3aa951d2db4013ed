import { expect, test } from "bun:test";
import { ok, refused } from "../../../model/outcome.ts";
import { findFiles } from "./find.ts";
import type { ComposeHost } from "./compose-host.ts";

function found(
  folder: string,
  files: Readonly<Record<string, string>>,
  env: ComposeHost["env"] = {},
): readonly string[] {
  return findFiles({
    ...{ env, folder, architecture: "amd64" },
    read(path) {
      const text = files[path];
      return text === undefined
        ? refused({ isMissing: true, message: "is not there" })
        : ok(new TextEncoder().encode(text));
    },
    stat: (path) => (files[path] === undefined ? undefined : { isFile: true, mode: 0o644 }),
    filesBelow: () => undefined,
    isEmpty: () => true,
    isChangedSince: () => false,
  });
}

test("finds the first default file name and its override file", () => {
  const files = { "/srv/shop/docker-compose.yml": "", "/srv/shop/compose.yaml": "" };
  expect(found("/srv/shop", files)).toEqual(["compose.yaml"]);
  const override = "/srv/shop/docker-compose.override.yaml";
  expect(found("/srv/shop", { ...files, [override]: "" })).toEqual([
    "compose.yaml",
    "docker-compose.override.yaml",
  ]);
});

test("from a subdirectory, finds the files of the nearest enclosing project", () => {
  const files = {
    "/srv/compose.yaml": "",
    "/srv/shop/compose.yml": "",
    "/srv/shop/compose.override.yml": "",
  };
  expect(found("/srv/shop/web/src", files)).toEqual(["../../compose.yml", "../../compose.override.yml"]);
  expect(found("/home", files)).toEqual([]);
});

test("COMPOSE_FILE selects the files, from the shell or from .env", () => {
  const files = { "/srv/.env": "COMPOSE_FILE=a.yaml:b.yaml\n", "/srv/compose.yaml": "" };
  expect(found("/srv", files)).toEqual(["a.yaml", "b.yaml"]);
  expect(found("/srv", files, { COMPOSE_FILE: "c.yaml" })).toEqual(["c.yaml"]);
});
