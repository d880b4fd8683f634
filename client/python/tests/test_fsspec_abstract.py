"""The conformance suite that comes with fsspec, in full."""

import fsspec
import pytest
from fsspec.tests import abstract


class TestConformance(
    abstract.AbstractFixtures,
    abstract.AbstractCopyTests,
    abstract.AbstractGetTests,
    abstract.AbstractOpenTests,
    abstract.AbstractPipeTests,
    abstract.AbstractPutTests,
):
    @pytest.fixture
    def fs(self, cluster):
        return fsspec.filesystem("gabion", **cluster.storage_options)

    @pytest.fixture
    def fs_path(self, root):
        return root
