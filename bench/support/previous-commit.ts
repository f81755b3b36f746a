// Names the previous release, with which the rolling upgrade is tested and the costs are compared.

/** The last commit of 2.0.0. */
export const previousCommit = "88190f24";
