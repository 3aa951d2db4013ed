/** A deployment's own registry logins, and the rule that keeps a private or loaded image in its namespaces. */
import { anySelects } from "../permissions/namespace-pattern.ts";

/** `HOST[:PORT][/PATH]`. A label of the host may contain `*`. */
export const registryPattern = /^(?=.{1,512}$)(?:[a-z0-9*.-]+|\[[0-9a-f:.]+\])(?::\d{1,5})?(?:\/[\w.-]+)*$/;

export interface RegistryLogin {
  readonly registry: string;
  readonly user: string;
  readonly password: string;
}

export interface PullAccess {
  readonly namespace: string;
  readonly logins: readonly RegistryLogin[];
}

/** In the `namespaces` of an image, stands for every namespace, including that of the add-ons. */
export const allNamespaces = "*";

export function mayUseImage(
  { namespaces }: { readonly namespaces?: readonly string[] | undefined },
  namespace = "",
): boolean {
  return namespaces?.some((one) => one === allNamespaces || one === namespace) ?? true;
}

/** Returns whether a caller with these namespace patterns may see the image. Undefined stands for all namespaces. */
export function isVisibleTo(
  image: Parameters<typeof mayUseImage>[0],
  namespaces: readonly string[] | undefined,
): boolean {
  return (
    namespaces === undefined ||
    (image.namespaces?.some((one) => one === allNamespaces || anySelects(namespaces, one)) ?? true)
  );
}

/** Returns the logins that match a repository, the most specific one first. */
export function loginsFor(
  access: PullAccess | undefined,
  { registry, repository }: Readonly<Record<"registry" | "repository", string>>,
): readonly RegistryLogin[] {
  const labels = registry.toLowerCase().split(/(?=[.:])/);
  return (access?.logins ?? [])
    .filter((login) => {
      const [host = "", ...path] = login.registry.split("/");
      const patterns = host.split(/(?=[.:])/);
      return (
        patterns.length === labels.length &&
        patterns.every((pattern, at) => matchesLabel(pattern, labels[at] ?? "")) &&
        repository.startsWith(path.join("/"))
      );
    })
    .toSorted((a, b) => b.registry.length - a.registry.length);
}

function matchesLabel(pattern: string, label: string): boolean {
  const [start = "", ...rest] = pattern.split("*");
  return rest.length === 0
    ? pattern === label
    : label.startsWith(start) && label.slice(start.length).endsWith(rest.join("*"));
}
