/**
 * Decrypts secret files, and resolves variables and files that come from configs, into the form that the
 * runtime needs. A `ConfigCopy` is the content of a config, embedded in the replica's template.
 */
import { bareLine, copyOf, kindOf, type ConfigCopy } from "../../../model/storage/config.ts";
import { contentIn, contentOfBytes } from "../../../model/container/file-content.ts";
import type { ContainerTemplate, FileSpec } from "../../../model/deployment/spec.ts";
import type { FileSeal } from "../../identity/file-seal.ts";

type Copies = readonly ConfigCopy[] | undefined;

/**
 * Returns the template with all config and secret references resolved. Throws if a value was encrypted by
 * another fleet, in which case the container cannot be created.
 */
export function resolveContainer(
  container: ContainerTemplate,
  copies: Copies,
  seal: FileSeal,
): ContainerTemplate & { readonly env: Readonly<Record<string, string>> } {
  const env = Object.entries(container.env).map(([name, value]): [string, string] => {
    if (typeof value === "string") return [name, value];
    const { content, binary, secret } = resolveCopy(copies, value.from, seal);
    if (binary === true) throw new Error(`${value.from} is binary, and cannot be the variable ${name}`);
    // Strip the trailing newline only from a plain config. For a secret, the newline was already removed when
    // the secret was set, unless the user chose to keep it.
    return [name, secret === true ? content : bareLine(content)];
  });
  return {
    ...container,
    env: Object.fromEntries(env),
    files: container.files.map((file) => resolveFile(file, copies, seal)),
  };
}

export function resolveFile(
  { from, reload: _reload, ...file }: FileSpec,
  copies: Copies,
  seal: FileSeal,
): FileSpec {
  if (from !== undefined) return { ...file, ...resolveCopy(copies, from, seal) };
  if (file.secret !== true) return file;
  const bytes = seal.unseal(file.content ?? "");
  if (bytes === undefined)
    throw new Error(`${file.path} was sealed by another fleet: declare its content anew`);
  return { ...file, ...contentOfBytes(bytes) };
}

export function resolveCopy(
  copies: Copies,
  name: string,
  seal: FileSeal,
): Pick<ConfigCopy, "content" | "binary" | "secret"> {
  const copy = copyOf(copies, name);
  if (copy === undefined) throw new Error(`its deployment has no copy of ${name}: declare it anew`);
  if (copy.secret !== true) return contentIn(copy);
  const bytes = seal.unseal(copy.content);
  if (bytes === undefined)
    throw new Error(`the ${kindOf(copy)} ${name} was sealed by another fleet: set it anew`);
  return { ...contentOfBytes(bytes), secret: true };
}
