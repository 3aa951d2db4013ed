/** Sequences of Docker Compose commands and edits, as people run them on a small project. */
import type { Sequence, Step } from "./runner.ts";

/** Returns the files of a project. Each service is a YAML flow mapping without braces, and runs `app:1` by default. */
function project(services: Readonly<Record<string, string>>, rest = ""): Record<string, string> {
  const lines = Object.entries(services).map(
    ([name, keys]) => `  ${name}: { ${keys.includes("image:") ? "" : "image: app:1, "}${keys} }\n`,
  );
  return { "compose.yaml": `services:\n${lines.join("")}${rest}\n` };
}

const edit = (from: string, to: string, file = "compose.yaml"): Step => ({ edit: file, from, to });

const up = "up -d";
const save = "exec db save /data order";
const shop = project(
  {
    web: "command: app web, environment: { MODE: one }, depends_on: [db]",
    db: "command: app db, volumes: [files:/data]",
  },
  "volumes: { files: }",
);

export const sequences: readonly Sequence[] = [
  {
    name: "up twice",
    files: shop,
    steps: [
      { command: up, shows: { "web http://db": "app db", "web $MODE": "one" } },
      { command: up, shows: { "web container": "kept", "db container": "kept" } },
    ],
  },
  {
    name: "up after an edit of a variable",
    files: shop,
    steps: [up, edit("MODE: one", "MODE: two"), { command: up, shows: { "web $MODE": "two" } }],
  },
  {
    name: "up after an edit of a dependency's command",
    files: shop,
    steps: [up, save, edit("app db", "app db fast"), { command: up, shows: { "db /data/saved": "order" } }],
  },
  {
    name: "down and up",
    files: shop,
    steps: [up, save, "down", { command: up, shows: { "db /data/saved": "order" } }],
  },
  {
    name: "down -v and up",
    files: shop,
    steps: [up, save, "down -v", { command: up, shows: { "db /data/saved": undefined } }],
  },
];
