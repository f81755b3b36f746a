// Provides certificates that are valid for both inbound and outbound server connections: a CA, a
// member for localhost and 127.0.0.1, and one for other.example. They were created with openssl for
// the years 2020 to 2119. The keys are used only in tests.

/** The files to create next to a configuration file. */
export const meshFiles: Readonly<Record<string, string>> = {
  "mesh-ca.pem": `-----BEGIN CERTIFICATE-----
MIIBVzCB/qADAgECAgIQATAKBggqhkjOPQQDAjAaMRgwFgYDVQQDDA9NaWRnZSB0
ZXN0IG1lc2gwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMBoxGDAW
BgNVBAMMD01pZGdlIHRlc3QgbWVzaDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IA
BFZLeGwB7JSKICIdDJYnEZbFUDJNjQdyGXqj1hcDiZ++XW4lIn7K+IRR+JjrsCCU
6TSE4maH2gsBAlSdikAXZEajMjAwMA8GA1UdEwEB/wQFMAMBAf8wHQYDVR0OBBYE
FBFL1QgQUpDYVZpI8Zq8lGd0YrQQMAoGCCqGSM49BAMCA0gAMEUCIQCbhRVB+uqA
S6UdqzWhfickPxkrBlKQsGxcuPcCvDn+sQIgT7Xsub3cj/hxxYJSfWX9waFGvMVH
c/wIa4yY+ax3uwE=
-----END CERTIFICATE-----
`,
  "member.pem": `-----BEGIN CERTIFICATE-----
MIIBqjCCAVCgAwIBAgICEAIwCgYIKoZIzj0EAwIwGjEYMBYGA1UEAwwPTWlkZ2Ug
dGVzdCBtZXNoMCAXDTIwMDEwMTAwMDAwMFoYDzIxMjAwMTAxMDAwMDAwWjAhMQ4w
DAYDVQQKDAVNaWRnZTEPMA0GA1UEAwwGbWVtYmVyMFkwEwYHKoZIzj0CAQYIKoZI
zj0DAQcDQgAE3TV37eE8QN98KRknVSC5TOKjpoXbTstu10tMG6n8Iw4hyjQsY3bm
h83KhRHyIgAyrZ/MxpUE363cDUt0RyfjraN9MHswGgYDVR0RBBMwEYIJbG9jYWxo
b3N0hwR/AAABMB0GA1UdJQQWMBQGCCsGAQUFBwMBBggrBgEFBQcDAjAdBgNVHQ4E
FgQUwa/AzAb8m4yJlaRXgjw+oL5n+28wHwYDVR0jBBgwFoAUEUvVCBBSkNhVmkjx
mryUZ3RitBAwCgYIKoZIzj0EAwIDSAAwRQIgTK+VKbnesnomm2nKx6jWA7Lc+Y+2
DyoAk/d5UTsAgOcCIQC7w4qtjBrJ3/3eYBG4/P2pWccHPlslRkXjMBwkhOly/Q==
-----END CERTIFICATE-----
`,
  "member.key": `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgtuZT6a/sdw8D3FIe
WEigZKz/F2dnRbaSyPSlWTv3TlWhRANCAATdNXft4TxA33wpGSdVILlM4qOmhdtO
y27XS0wbqfwjDiHKNCxjduaHzcqFEfIiADKtn8zGlQTfrdwNS3RHJ+Ot
-----END PRIVATE KEY-----
`,
  "other.pem": `-----BEGIN CERTIFICATE-----
MIIBqDCCAU2gAwIBAgICEAMwCgYIKoZIzj0EAwIwGjEYMBYGA1UEAwwPTWlkZ2Ug
dGVzdCBtZXNoMCAXDTIwMDEwMTAwMDAwMFoYDzIxMjAwMTAxMDAwMDAwWjAgMQ4w
DAYDVQQKDAVNaWRnZTEOMAwGA1UEAwwFb3RoZXIwWTATBgcqhkjOPQIBBggqhkjO
PQMBBwNCAAQMqUTWN3AHQqtrBw7W5WK5D4G+TdzPwkWdbfqBnm1975XX1pAF4Cof
FfmiHPMZYVMZ4bFSt+avG6GYKTDFGpGuo3sweTAYBgNVHREEETAPgg1vdGhlci5l
eGFtcGxlMB0GA1UdJQQWMBQGCCsGAQUFBwMBBggrBgEFBQcDAjAdBgNVHQ4EFgQU
ezcLXr7+PmS/KuUJpRntOLuRGpQwHwYDVR0jBBgwFoAUEUvVCBBSkNhVmkjxmryU
Z3RitBAwCgYIKoZIzj0EAwIDSQAwRgIhANaXUWkh6mwY1xpUAJP3yk9l94QboIPC
8+5QgKKKobshAiEAgYcGSwySYUlG7gs6/QX9lLHUh9B/FgX/0+tOl2NJxlM=
-----END CERTIFICATE-----
`,
  "other.key": `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgke/7HyqRmHPp+/ku
iF3OwndMNB30ZNZNsyR0qAFr/UmhRANCAAQMqUTWN3AHQqtrBw7W5WK5D4G+TdzP
wkWdbfqBnm1975XX1pAF4CofFfmiHPMZYVMZ4bFSt+avG6GYKTDFGpGu
-----END PRIVATE KEY-----
`,
};

/** The settings for a `tls` block. */
export const memberTls = 'cert_file: "member.pem", key_file: "member.key", ca_file: "mesh-ca.pem"';
/** The same settings with a certificate for a different host name. */
export const otherTls = 'cert_file: "other.pem", key_file: "other.key", ca_file: "mesh-ca.pem"';
