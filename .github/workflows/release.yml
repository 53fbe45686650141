# Builds the packages of a tag such as v1.2.3, and attaches them to a draft of its release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The programs need the glibc that they are built with, and the image gets this system's libraries.
    container: rust:1.100-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Build
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          cargo xtask dist
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: |
            target/packages/lipno[-_][0-9]*
          if-no-files-found: error

  draft:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      # Each architecture has a folder, because both have the chart.
      - uses: actions/download-artifact@v8
        with:
          path: built
      - name: Attach the packages
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          mkdir packages
          find built -type f -exec cp {} packages \;
          cd packages
          sha256sum lipno* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --title "$GITHUB_REF_NAME" --notes "" ./*
