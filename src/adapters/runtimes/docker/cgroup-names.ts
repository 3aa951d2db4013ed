/**
 * The cgroups of Docker's containers. With the cgroupfs driver, a container is in `PARENT/ID/DOCKER-ID`. The
 * systemd driver accepts only a slice as the parent, and creates a scope in it. `PARENT/ID/DOCKER-ID` then holds
 * the relay, and so still leads the lease guard to the container.
 */
export const dockerSlice = "system.slice";
export const dockerIdPattern = /^[0-9a-f]{64}$/;

export function dockerScope(dockerId: string): string {
  return `/${dockerSlice}/docker-${dockerId}.scope`;
}
