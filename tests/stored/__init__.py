"""Checks that programs and files of earlier releases work with this version."""
