/** The cgroup features that limits need. If the kernel lacks one, containers run without that limit. */

/** `cpu-quota` is the bandwidth control of the cpu controller. The other features are controllers. */
export type CgroupFeature = "memory" | "cpu" | "cpu-quota" | "pids";
