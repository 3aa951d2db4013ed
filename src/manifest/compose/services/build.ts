/** Translates a service's `build` into the flags that `docker build` and `buildah build` have in common. */
import { resolve } from "node:path";
import { describe } from "../../validation/check.ts";
import {
  expectFlag,
  expectList,
  expectMap,
  expectNamed,
  expectText,
  expectTexts,
  remarkIgnored,
} from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, writtenText, type MapTree, type TextTree, type Tree } from "../files/tree.ts";
import { misplacedSecretMessage } from "../secrets/listed-variables.ts";
import { secretVariablesIn } from "../secrets/references.ts";
import { architectureOf } from "./platform.ts";
import type { ServiceContext, ImageBuild } from "./service-context.ts";

const textFlags = { target: "--target", network: "--network", shm_size: "--shm-size" };
const ignoredKeys = ["cache_from", "cache_to", "isolation", "provenance", "sbom", "tags"];
const refusedKeys = ["entitlements", "no_cache_filter", "privileged", "ulimits"];
const knownKeys = [
  ...["context", "dockerfile", "dockerfile_inline", "args", "labels", "additional_contexts"],
  ...["extra_hosts", "no_cache", "platforms", "pull", "secrets", "ssh"],
  ...Object.keys(textFlags),
  ...ignoredKeys,
  ...refusedKeys,
];

export function buildOf(tree: Tree, image: string, context: ServiceContext): ImageBuild {
  const { report } = context;
  const map = tree.kind === "text" ? undefined : expectMap(tree, knownKeys, report);
  for (const [name, { key }] of map?.entries ?? [])
    if (ignoredKeys.includes(name)) report.note(key, `--build ignores ${name}`);
    else if (refusedKeys.includes(name))
      report.refuse(key, `--build does not support ${name}: build this image yourself, and load it`);
  const written = tree.kind === "text" ? tree : textIn(map, "context", report);
  const location = written === undefined ? tree.at.source.folder : locationOf(written, context);
  const [file, inline] = [textIn(map, "dockerfile", report), textIn(map, "dockerfile_inline", report)];
  if (file !== undefined && inline !== undefined)
    report.refuse(inline.at, "dockerfile_inline cannot be combined with dockerfile");
  const dockerfile = file && (isUrl(location) ? file.value : resolve(location, file.value));
  return {
    image,
    context: location,
    inlineDockerfile: inline?.value,
    architectures: architecturesOf(memberOf(map, "platforms"), context),
    pullsBase: expectFlag(memberOf(map, "pull"), report) === true,
    flags: [...(dockerfile === undefined ? [] : [`--file=${dockerfile}`]), ...flagsOf(map, context)],
    secrets: new Map(
      expectList(memberOf(map, "secrets"), "secrets", report).flatMap((item) => secretOf(item, context)),
    ),
  };
}

function textIn(map: Tree | undefined, key: string, report: Report): TextTree | undefined {
  const text = expectText(memberOf(map, key), "a string", report);
  return text?.value === "" ? undefined : text;
}

function isUrl(text: string): boolean {
  return /^([a-z][a-z\d+.-]*:\/\/|git@|github\.com\/)/i.test(text);
}

function pathOf({ value, at }: TextTree, { composeHost }: ServiceContext): string {
  return resolve(
    at.source.folder,
    value.replace(/^~(?=\/|$)/, () => composeHost.env["HOME"] ?? "~"),
  );
}

function locationOf(text: TextTree, context: ServiceContext): string {
  if (text.value.startsWith("service:"))
    context.report.refuse(
      text.at,
      "a service cannot be a build context: name its image in FROM, and list the service in depends_on",
    );
  return isUrl(text.value) ? text.value : pathOf(text, context);
}

function flagsOf(map: MapTree | undefined, context: ServiceContext): readonly string[] {
  const { report } = context;
  const named = (key: string): ReturnType<typeof expectNamed> => expectNamed(memberOf(map, key), report);
  return [
    ...Object.entries(textFlags).flatMap(([key, flag]) => {
      const text = textIn(map, key, report);
      return text === undefined ? [] : `${flag}=${text.value}`;
    }),
    ...(expectFlag(memberOf(map, "no_cache"), report) === true ? ["--no-cache"] : []),
    ...named("args").flatMap(([name, text, from]) => {
      // An argument without a value takes the variable of that name, or else the Dockerfile's default.
      const value = text?.value ?? localValueOf(name, from, report);
      return value === undefined ? [] : `--build-arg=${name}=${value}`;
    }),
    ...named("labels").map(([name, text]) => `--label=${name}=${text?.value ?? ""}`),
    ...named("extra_hosts").map(([name, text]) => `--add-host=${name}${text ? `:${text.value}` : ""}`),
    ...named("ssh").map(([name, text]) => `--ssh=${name}${text ? `=${pathOf(text, context)}` : ""}`),
    ...named("additional_contexts").map(
      ([name, text]) => `--build-context=${name}=${text ? locationOf(text, context) : ""}`,
    ),
  ];
}

function localValueOf(name: string, { at }: Tree, report: Report): string | undefined {
  const value = at.source.lookup(name);
  for (const secret of secretVariablesIn(value ?? ""))
    report.refuse(at, misplacedSecretMessage(secret, "build"));
  return value;
}

function architecturesOf(tree: Tree | undefined, { report, composeHost }: ServiceContext): readonly string[] {
  const listed = expectTexts(tree, "platforms", report).flatMap((platform) => {
    const architecture = architectureOf(platform.value);
    if (["amd64", "arm64"].includes(architecture)) return architecture;
    report.note(
      platform.at,
      `--build skips ${describe(platform.value)}: Muster runs on linux/amd64 and linux/arm64`,
    );
    return [];
  });
  return listed.length === 0 ? [composeHost.architecture] : [...new Set(listed)];
}

/** Returns the ID and content of a build secret, or nothing after it has reported an error. */
function secretOf(item: Tree, context: ServiceContext): (readonly [string, string | Uint8Array])[] {
  const { project, report, composeHost } = context;
  const refuse = (at: Tree, message: string): [] => {
    report.refuse(at.at, message);
    return [];
  };
  const map =
    item.kind === "text" ? undefined : expectMap(item, ["source", "target", "uid", "gid", "mode"], report);
  remarkIgnored(map, ["uid", "gid", "mode"], "set it in the --mount of the Dockerfile", report);
  const source = item.kind === "text" ? item : textIn(map, "source", report);
  if (source === undefined) return refuse(item, "expected the name of a secret");
  const id = textIn(map, "target", report) ?? source;
  if (!/^[\w./-]+$/.test(id.value))
    return refuse(id, "the ID of a build secret may contain only letters, digits, _, ., / and -");
  const declared = memberOf(memberOf(project.tree, "secrets"), source.value);
  const [file, variable] = [textIn(declared, "file", report), textIn(declared, "environment", report)];
  if (file !== undefined) {
    const read = composeHost.read(pathOf(file, context));
    return read.ok
      ? [[id.value, read.value]]
      : refuse(file, `${describe(writtenText(file))} ${read.error.message}`);
  }
  if (variable === undefined)
    return refuse(
      source,
      `${describe(source.value)} needs a file or an environment in the top-level secrets`,
    );
  const value = localValueOf(variable.value, variable, report);
  return value === undefined
    ? refuse(variable, `the variable ${describe(variable.value)} is not set`)
    : [[id.value, value]];
}
