/** Computes the directories for a container's `configSet` mounts. */
import { isWithin } from "../../../model/container/tree-path.ts";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import type { ConfigSetMount } from "../../../model/deployment/template.ts";
import { entriesOf } from "../../../model/storage/config-set.ts";
import type { AtomicDirectory } from "../../../ports/scratch-store.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { resolveEmbeddedConfig } from "./config-files.ts";
import { setExpanderOf, type ExpansionContext } from "./expanded-container.ts";

export function setMountsOf({ mounts }: ContainerTemplate): readonly ConfigSetMount[] {
  return mounts.filter((mount) => mount.kind === "configSet");
}

/**
 * Containers share a directory where possible, so that a reloader and its program see one change. A mount with
 * a subpath has its own directory, which is written only while its container does not run.
 */
export function setDirectoryOf(
  container: ContainerTemplate,
  { name, target, subpath, group = 0 }: ConfigSetMount,
  context: ExpansionContext,
): AtomicDirectory {
  const { template } = context.terms;
  const expand = setExpanderOf(name, context);
  const mountPoints = [
    ...container.mounts.map((one) => one.target),
    ...container.files.map(({ path }) => path),
  ]
    .filter((path) => subpath === undefined && path !== target && isWithin(path, target))
    .map((path) => path.slice(target.length + 1));
  const files = entriesOf(template, name)
    .filter((entry) => subpath === undefined || isWithin(`/${entry.name}`, `/${subpath}`))
    .map(({ name: path, from, text = "", mode = 0o644 }) => ({
      path,
      mode,
      ...(from === undefined
        ? { content: expand(text, `the file ${path}`).text }
        : resolveEmbeddedConfig(template, from, context.seal)),
    }));
  const identity = [name, group, mountPoints, subpath && [container.name, target]];
  return { name: sha256Hex(JSON.stringify(identity)).slice(0, 16), files, group, mountPoints };
}
